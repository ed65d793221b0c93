apiVersion: v2
name: etcd-steward
description: Encrypted and verified backups of etcd in S3, Azure or a volume
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
