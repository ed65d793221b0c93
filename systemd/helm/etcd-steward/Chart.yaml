apiVersion: v2
name: etcd-steward
description: Encrypted and verified backups of etcd in S3
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"
