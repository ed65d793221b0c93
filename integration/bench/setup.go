package main

import (
	"os"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// firstBackup measures the way from a master with etcd and the installed programs to a proven backup in S3.
// The keys are in root's environment.
func (b *bench) firstBackup() {
	n := machines.Start(b, machines.Options{})
	machines.Etcd(b, n, machines.EtcdOptions{Flavour: machines.StaticPod})
	s3 := lab.StartS3(b, lab.S3Options{Host: n.HostIP})
	ca, err := os.ReadFile(s3.CA.File)
	if err != nil {
		b.Fatalf("read the store's CA: %v", err)
	}
	m := n.Machine("m1")
	m.InstallSteward(b)
	m.WriteFile(b, "/root/ca.pem", string(ca), 0o600, "")
	begun := time.Now()
	m.Must(b, "env", "AWS_ACCESS_KEY_ID="+s3.Access, "AWS_SECRET_ACCESS_KEY="+s3.Secret,
		"steward", "setup", "--store", s3.URL(), "--s3-endpoint", s3.Endpoint, "--s3-ca-file", "/root/ca.pem",
		"--new-identity", "/root/steward-identity.txt", "--yes")
	took := time.Since(begun).Seconds()
	m.Must(b, "steward", "backup", "verify", "--identity", "/root/steward-identity.txt")
	b.limit("one command, `steward setup`, to the first proven backup of an empty etcd", 60, "s",
		[]float64{took})
}
