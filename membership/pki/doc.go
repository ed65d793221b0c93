// Package pki makes the keys, requests and certificates of an etcd cluster, and reads and writes its CA. A
// certificate that it signs is never a CA, verifies against its CA, and does not outlive it. Making and
// signing them reads no files and no clock. Begin with [Authority] and [Profile].
//
// # The files of a CA
//
// [LoadCA] reads a CA from the directories of steward, kubeadm, kubespray, cfssl and easy-rsa, or from any
// PEM file. [EncodeCA] and [WriteFiles] write a new one. An existing file is never changed, and keys are
// decrypted only in memory.
package pki
