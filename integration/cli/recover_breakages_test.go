package cli

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// A breakage leaves a member's data sound and its addresses as they are, and keeps it from working.
type breakage struct {
	name string
	// says matches the cause on the first screen.
	says string
	// settings are added to etcd's.
	settings map[string]string
	// harm and mend are scripts. $DATA, $KEY, $CERT, $SERVER_KEY, $SERVER_CERT and $CA are the member's
	// files. What harm has passed to keep is put back before mend, and the network is healed.
	harm, mend string
	// prepare comes before harm.
	prepare func(*desk, *machines.Member)

	unitsOnly bool
	// needsPeers is set if a single member would work. needsAll is set if one broken member of three would.
	needsPeers, needsAll bool
	// looksLost is set if one master alone cannot tell it from the loss of the others.
	looksLost bool
	// isRepaired is set if `steward recover` removes the cause itself.
	isRepaired bool
}

const (
	override   = "/etc/systemd/system/etcd.service.d/90-breakage.conf"
	unoverride = "rm " + override
	// ownDisk moves the data to a file system of its own, which is also at /mnt/disk.
	ownDisk = `mkdir -p /mnt/disk; mount -t tmpfs -o size=400m none /mnt/disk; cp -a $DATA/. /mnt/disk
		rm -r $DATA/member; mount --bind /mnt/disk $DATA; `
	rootDisk = "! mountpoint -q $DATA || umount -l $DATA; cp -a /mnt/disk/member $DATA; umount -l /mnt/disk"
)

func overriding(lines string) string { return fmt.Sprintf(`printf '%s\n' >%s`, lines, override) }

func listening(port string) string {
	return "systemd-run --unit squatter systemd-socket-activate --accept --listen " + port + " true; sleep 1"
}

// The numbers are those of reports among the issues of etcd-io/etcd.
var breakages = []breakage{
	{name: "removed flag", settings: map[string]string{"enable-v2": "true"}, says: "not defined: -enable-v2"},
	{name: "flag value", settings: map[string]string{"quota-backend-bytes": "8GB"}, says: `invalid value "8GB"`},
	{name: "timeouts", settings: map[string]string{"heartbeat-interval": "500"}, says: "election-timeout"},
	{name: "retention", settings: map[string]string{"auto-compaction-retention": "1d"}, says: `"1d"`},
	{name: "log file", settings: map[string]string{"log-outputs": "/none/etcd.log"}, says: "/none/etcd.log"},
	{
		name: "listen address", says: "192.0.2.1",
		settings: map[string]string{"listen-metrics-urls": "http://192.0.2.1:2381"},
	},
	{
		name: "misspelt data-dir", says: "data-dir is the empty", unitsOnly: true,
		settings: map[string]string{"data-dir": "/var/lib/ectd"},
	},
	{
		name: "new wal-dir", says: "wal-dir has no log", unitsOnly: true,
		settings: map[string]string{"wal-dir": "/srv/wal"},
	},
	{
		name: "variable beside a flag", says: "ETCD_NAME", unitsOnly: true,
		harm: overriding(`[Service]\nEnvironment=ETCD_NAME=other`), mend: unoverride,
	},
	{ // 7370
		name: "working directory", says: "step CHDIR", unitsOnly: true,
		harm: overriding(`[Service]\nWorkingDirectory=/none`), mend: unoverride,
	},
	{
		name: "unknown user", says: "step USER", unitsOnly: true,
		harm: overriding(`[Service]\nUser=nobody-here`), mend: unoverride,
	},
	{
		name: "failing hook", says: "vault is sealed", unitsOnly: true,
		harm: overriding(`[Service]\nExecStartPre=/bin/sh -c "echo vault is sealed; exit 1"`), mend: unoverride,
	},
	{
		name: "open files", says: "too many open files|file descriptor", unitsOnly: true,
		harm: overriding(`[Service]\nLimitNOFILE=9`), mend: unoverride,
	},
	{
		name: "program not executable", says: "step EXEC", unitsOnly: true,
		harm: "keep /usr/local/bin/etcd; rm /usr/local/bin/etcd; touch /usr/local/bin/etcd",
	},
	{name: "client port", says: "another process uses etcd's port", harm: listening("2379"), mend: "systemctl stop squatter"},
	{name: "peer port", says: "another process uses etcd's port", harm: listening("2380"), mend: "systemctl stop squatter"},
	{ // kubernetes-retired/etcdadm 249
		name: "another etcd", says: "another process uses etcd's port",
		harm: "systemd-run --unit squatter -p Type=notify /usr/local/bin/etcd --data-dir /root/other",
		mend: "systemctl stop squatter; rm -r /root/other",
	},
	{name: "key missing", says: "no such file", harm: "keep $KEY; rm $KEY"}, // 15725
	{name: "key empty", says: "is empty|PEM data", harm: "keep $KEY; : >$KEY"},
	{name: "CA missing", says: "no such file", harm: "keep $CA; rm $CA"},
	{ // 6327
		name: "key owner", says: "peer.key: permission denied", unitsOnly: true,
		harm: "keep $KEY; chown root $KEY",
	},
	{name: "data owner", says: "wrong owner", unitsOnly: true, isRepaired: true, harm: "chown -R root: $DATA"},
	{ // 11925, 12144
		name: "data mode", says: "permission denied", unitsOnly: true, harm: "chmod 500 $DATA", mend: "chmod 700 $DATA",
	},
	{ // with a free inode, etcd's second start succeeds: the first has cut its log short
		name: "disk full", says: "the disk is full", mend: rootDisk,
		harm: ownDisk + `cat /dev/zero >$DATA/filler || true; mount -o remount,nr_inodes=64 /mnt/disk
			touch $(seq -f $DATA/filler%g 64) || true`,
	},
	{name: "read-only", says: "read-only", harm: ownDisk + "mount -o remount,ro /mnt/disk", mend: rootDisk},
	{
		name: "not mounted", says: "nothing is mounted at /var/lib/etcd", unitsOnly: true,
		harm: ownDisk + `umount $DATA; touch /etc/fstab; keep /etc/fstab; echo "/dev/sdb $DATA ext4 nofail 0 2" >>/etc/fstab`,
		mend: "systemctl stop etcd; rm -rf $DATA/member; " + rootDisk,
	},
	{
		name: "certificate of another master", says: "not valid for", needsPeers: true, needsAll: true,
		harm: "keep $CERT; keep $KEY; cat /root/new.crt >$CERT; cat /root/new.key >$KEY", prepare: issueForStranger,
	},
	{
		name: "clock behind", says: "not valid before", prepare: issueForNextYear,
		harm: "for f in $CERT $KEY $SERVER_CERT $SERVER_KEY; do keep $f; cat /root/new.${f##*.} >$f; done",
	},
	{
		name: "firewall", says: ":2380 fails", needsPeers: true, needsAll: true, looksLost: true,
		prepare: func(d *desk, m *machines.Member) { m.Blackhole(d.t, ":2380") },
	},
}

// issueForStranger leaves a pair for another address in /root.
func issueForStranger(d *desk, m *machines.Member) {
	pair := d.c.CA.IssueFor(d.t, "stranger", time.Now().Add(lab.Valid), "192.0.2.9")
	m.WriteFile(d.t, "/root/new.crt", string(forge.Must(os.ReadFile(pair.Cert))), 0o600, "")
	m.WriteFile(d.t, "/root/new.key", string(forge.Must(os.ReadFile(pair.Key))), 0o600, "")
}

// issueForNextYear leaves a pair in /root that looks as the member's own does to a clock which is behind.
func issueForNextYear(d *desk, m *machines.Member) {
	ca := forge.Must(tls.X509KeyPair(forge.Must(os.ReadFile(d.c.CA.File)), []byte(d.c.CA.KeyPEM(d.t))))
	issued := d.c.CA.IssueFor(d.t, m.Name, time.Now().AddDate(2, 0, 0), m.IP)
	leaf := forge.Must(tls.LoadX509KeyPair(issued.Cert, issued.Key)).Leaf
	leaf.NotBefore = time.Now().AddDate(1, 0, 0)
	der := forge.Must(x509.CreateCertificate(rand.Reader, leaf, ca.Leaf, leaf.PublicKey, ca.PrivateKey))
	m.WriteFile(d.t, "/root/new.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), 0o600, "")
	m.WriteFile(d.t, "/root/new.key", string(forge.Must(os.ReadFile(issued.Key))), 0o600, "")
}
