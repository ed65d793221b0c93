package health

import "etcd-steward/internal/hint"

// installer gives no warning: the key may have been removed on purpose, and only one host needs it.
func (j *judge) installer() {
	if j.InstallerKey == "" {
		return
	}
	j.add(Info, "installer-ca-key", 0, draft{
		Text:     "if this is its first etcd host, kubespray's next run makes a new CA and locks all clients out",
		Evidence: j.InstallerKey + " is missing",
		Next:     hint.Plain("before kubespray runs, copy that file from another etcd host"),
	})
}
