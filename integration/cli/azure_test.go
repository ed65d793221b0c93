package cli

import (
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// forwardTo lets the machines reach an Azurite, which listens only on loopback. It returns the endpoint.
func forwardTo(t *testing.T, n *machines.Net, server *lab.Azurite) string {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(n.HostIP, "0"))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr}))
	_ = proxy.Listener.Close()
	proxy.Listener = listener
	proxy.Start()
	t.Cleanup(proxy.Close)
	return proxy.URL + "/" + server.Account
}

// TestMachinesAzurite sets three masters up, two with the account's key and one with a SAS token. It restores
// them by a plan, and uses the card and the other commands that open a store.
func TestMachinesAzurite(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	server, f := lab.StartAzurite(t), newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{})
	var err error
	if f.identity, err = age.GenerateX25519Identity(); err != nil {
		t.Fatal(err)
	}
	m1, m2, m3 := f.n.Machines[0], f.n.Machines[1], f.n.Machines[2]
	endpoint, token := forwardTo(t, f.n, server), server.Token(t, "rwdl", time.Now().Add(24*time.Hour))
	m1.WriteFile(t, "/root/key", "\ufeffAccountName=lab;AccountKey="+server.Key+"\r\n", 0o600, "")
	m2.WriteFile(t, "/root/key", server.Key, 0o600, "")
	m3.WriteFile(t, "/root/token", endpoint+"/backups?"+token+"\n", 0o600, "")

	setup := "steward setup --yes --store az://backups/prod --recipient " + f.identity.Recipient().String()
	wantShell(t, m1, 2, `needs azure.account(.|\n)*needs one of`, setup)
	setup += " --azure-account lab --azure-endpoint " + endpoint + " --azure-key-file /root/key"
	wantShell(t, m1, 2, "s3.sse: not applicable", setup+" --s3-sse AES256")
	screen := wantShell(t, m1, 0, "the key of the storage account lab", setup+" 2>&1")
	manual.Shows(t, "azure-setup", screen)
	printed := regexp.MustCompile(`(?m)^  (steward setup --join .*)\nJoin code: (.*)$`).FindStringSubmatch(screen)
	if printed == nil || strings.Contains(screen, server.Key) || strings.Contains(withoutRandomText(screen), "S3") {
		t.Fatal("want the command and the code, but neither the key nor a word of S3")
	}
	join := "echo " + printed[2] + " | " + printed[1] + " --code-file - --yes"
	wantShell(t, m2, 0, "changed: ", join)
	wantShell(t, m3, 0, "changed: ", strings.Replace(join, "key-file /root/key", "sas-token-file /root/token", 1))
	for _, m := range f.n.Machines {
		wantUnchanged(t, m, "steward setup")
		wantShell(t, m, 0, "", "rm /root/key /root/token 2>/dev/null || :; systemctl start steward-kit")
	}

	f.restoreUnderLoad(f.makeMistake())
	f.putRecorded(map[string]*machines.Cluster{"main": f.c}, "after the restore")
	for _, m := range f.n.Machines {
		if log := m.Journal(t, "stewardd"); strings.Contains(log, server.Key) || strings.Contains(log, "sig=") {
			t.Errorf("the log of %s has a secret:\n%s", m.Name, log)
		}
	}
	useAzurite(t, m1)

	wantShell(t, m3, 0, "", "steward setup --card >/root/card; cp /etc/steward/credentials/azure-sas-token /root/FILE\n"+
		"steward setup --undo --yes; steward setup --from-card /root/card")
	wantShell(t, m3, 2, "needs one of azure.key_file", "steward backup list")
	install := regexp.MustCompile(`install -D .*`).FindString(m3.ReadFile(t, "/root/card"))
	wantShell(t, m3, 0, "signed by: m1", "cd /root; "+install+"; steward backup list")
	m3.Script(t, "systemctl stop etcd && mv /var/lib/etcd/member /root/member")
	m3.WriteFile(t, "/root/code", printed[2], 0o600, "")
	wantShell(t, m3, 0, "The cluster is whole", "steward recover --yes --join-code-file /root/code")
	wantShell(t, m3, 0, "^active", "systemctl is-active stewardd")
}

func useAzurite(t *testing.T, m *machines.Machine) {
	t.Helper()
	const identity = " --identity /root/identity.txt"
	wantShell(t, m, 0, "", "steward backup verify"+identity+"; steward backup prune --yes")
	wantShell(t, m, 0, "", "steward backup copy --to az://backups/second")
	wantShell(t, m, 2, "is the store to copy from", "steward backup copy --to az://backups/prod")
	wantShell(t, m, 0, "after the restore", "steward keys get key --store az://backups/second/main"+identity)
	wantShell(t, m, 0, `(?m)^main `, "steward fleet || test $? = 3")
	wantShell(t, m, 2, "needs an s3:// store", "steward backup list --s3-oldest-versions")
	wantShell(t, m, 2, "needs an az:// store", "steward backup list --store /var --azure-account lab")
	wantShell(t, m, 1, "BlobNotFound", "steward keys get key --from-file az://backups/none.db")
}
