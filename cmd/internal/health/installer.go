package health

import (
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// installer gives no warning: the key may have been removed on purpose, and only one host needs it.
func (j *judge) installer() {
	if j.InstallerKey == "" {
		return
	}
	j.add(Info, "installer-ca-key", 0, draft{
		Text:     "if kubespray lists this etcd host first, its next run locks all clients out",
		Evidence: j.InstallerKey + " is missing, or is not the key of ca.pem",
		Next: hint.F("before kubespray runs, copy the key of etcd's CA to that file (docs/operate/tls.md); " +
			"then: {steward backup kit}"),
	})
}

// unrestorable gives no warning: the backups are sound, and can be restored by hand.
func (j *judge) unrestorable() {
	if j.Unrestorable == nil {
		return
	}
	j.add(Info, "restore-refused", 0, draft{
		Text: "a restore would refuse this machine", Evidence: j.Unrestorable.Error(),
		Next: fail.AdviceOf(j.Unrestorable).Or(hint.F("{steward config show}")),
	})
}
