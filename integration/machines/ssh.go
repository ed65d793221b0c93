package machines

import "etcd-steward/integration/lab"

// The account with which a person logs in. sudo asks it for its password, as Debian's does by default.
const (
	Admin         = "admin"
	AdminPassword = "correct horse"
)

// AllowSSH starts Debian's sshd, and lets root of another machine log in as [Admin] by this machine's name.
func (m *Machine) AllowSSH(t lab.T, from *Machine) {
	t.Helper()
	key := from.Script(t, `mkdir -p /root/.ssh; cd /root/.ssh; echo "User `+Admin+`" >config
		[ -e id_ed25519 ] || ssh-keygen -q -t ed25519 -N "" -f id_ed25519; cat id_ed25519.pub`)
	m.Script(t, `useradd -m -G sudo `+Admin+`; echo "`+Admin+`:`+AdminPassword+`" | chpasswd
		install -d -o `+Admin+` /home/`+Admin+`/.ssh`)
	m.WriteFile(t, "/home/"+Admin+"/.ssh/authorized_keys", key, 0o644, "")
	m.Script(t, "systemctl unmask ssh.service; systemctl enable --now ssh.service")
	hostKey := m.ReadFile(t, "/etc/ssh/ssh_host_ed25519_key.pub")
	from.Must(t, "sh", "-c", `printf '%s %s' "$0" "$1" >>/root/.ssh/known_hosts`, m.Name, hostKey)
}
