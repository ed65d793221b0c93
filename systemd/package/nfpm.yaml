# The deb and the rpm. `pack` runs nfpm in a directory that has the files in root/ and the scripts beside it.
name: etcd-steward
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
release: "1"
section: admin
priority: optional
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |
  verified backups, restores and member changes for etcd
  stewardd takes scheduled, encrypted and verified backups of etcd, and records
  the changes between them. steward lists, verifies and restores them, changes
  members and rotates certificates.
depends: [systemd]
recommends: [ca-certificates]
contents:
  - {src: root/usr, dst: /usr, type: tree}
scripts:
  postinstall: postinstall
  preremove: preremove
  postremove: postremove
deb:
  compression: gzip:9
rpm:
  compression: gzip:9
  buildhost: localhost
