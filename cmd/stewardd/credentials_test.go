package main

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// A credentialCase is a master whose first store is a directory.
type credentialCase struct {
	// files are the credentials, as NAME=CONTENT. Everybody can read a file whose content is "open".
	files []string
	// copy is that of the configuration, with SERVER for a server that refuses every login.
	copy string
	// finding is a part of `steward health`, and warning of `stewardd check-config`; "" for none.
	finding, warning string
}

func credentialCases() []credentialCase {
	const (
		s3     = `{store: "s3://b/c", s3: {endpoint: "SERVER", region: r}}`
		secure = `{store: "s3://b/c", s3: {endpoint: "https://127.0.0.1:1", region: r}}`
		named  = `{store: "s3://b/c", s3: {endpoint: "SERVER", access_key_id_file: /none, secret_access_key_file: /none}}`
		azure  = `{store: "az://backups", azure: {account: lab, endpoint: "SERVER"}}`
		id     = "copy-access-key-id=a"
		secret = "copy-secret-access-key=b"
		key    = "copy-azure-key=a2V5"
		token  = "copy-azure-sas-token=sv=1&sig=a"
	)
	broken := func(copy, cause string, files ...string) credentialCase {
		return credentialCase{files, copy, `copy second .*\[copy-store\](?s:.*)` + cause, `copy second (?s:.*)` + cause}
	}
	refused := func(copy, cause string, files ...string) credentialCase {
		return credentialCase{files, copy, broken(copy, cause).finding, ""} // check-config sends no request
	}
	unused := func(copy string, files ...string) credentialCase {
		name, _, _ := strings.Cut(files[0], "=")
		return credentialCase{files, copy, `\[credential-unused\](?s:.*)` + name, "nothing uses the credential " + name}
	}
	all := []credentialCase{
		refused(s3, "credentials"), refused(s3, "InvalidAccessKeyId", id, secret),
		broken(s3, "must be set together", id), broken(s3, "must be set together", secret, "copy-access-key-id="),
		broken(s3, "one line", id, secret+"\nc"), broken(s3, "others can read", id, "copy-secret-access-key=open"),
		broken(named, "no such file"), broken(secure, "certificate", id, secret, "copy-ca=x"),
		broken(azure, "needs one of"), broken(azure, "needs one of", "copy-azure-key="),
		broken(azure, "has no account key", "copy-azure-key=?"), broken(azure, "cannot be combined", key, token),
		broken(azure, "has no whole SAS token", "copy-azure-sas-token=a&b"),
		refused(azure, "AuthenticationFailed", key), refused(azure, "AuthenticationFailed", token),
		broken("{store: /none}", "/none"),
		unused(s3, "copy-ca=x", id, secret), unused("{store: DIR/copy}", id), unused("{store: DIR/copy}", key),
		unused("", "s3-access-key-id=a\nb", "s3-secret-access-key=open"),
		// The unit loads kubeadm's files whether etcd has TLS or not. The others are always in use.
		{files: []string{
			"etcd-ca=x", "etcd-cert=x", "etcd-key=x", "notify-urls=generic+SERVER", "ping-url=SERVER",
			"age-identity=" + forge.Must(age.GenerateX25519Identity()).String(),
		}},
		{
			files: []string{token + "&se=" + time.Now().Add(72*time.Hour).UTC().Format(time.RFC3339)}, copy: azure,
			finding: `SAS token of copy second expires in 2 days.*\[token-expires\](?s:.*)copy-azure-sas-token`,
		},
	}
	for name := range strings.FieldsSeq(`s3-access-key-id s3-secret-access-key s3-session-token s3-ca azure-key
		azure-sas-token copy-access-key-id copy-secret-access-key copy-ca copy-azure-key copy-azure-sas-token
		age-recipients etcd-password listen-cert listen-key listen-token listen-client-ca`) {
		all = append(all, unused("", name+"=x"))
	}
	return all
}

// TestCredentialsStopNoBackup: a copy that cannot log in, or a credential that nothing uses, is a finding.
func TestCredentialsStopNoBackup(t *testing.T) {
	t.Parallel()
	cases, unit := credentialCases(), readFile(t, lab.Path("systemd/stewardd.service"))
	for _, m := range regexp.MustCompile(`(?m)^LoadCredential=([^:]*)`).FindAllStringSubmatch(unit, -1) {
		if !strings.Contains(fmt.Sprint(cases), m[1]+"=") {
			t.Errorf("no case has the credential %s", m[1])
		}
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	forge.Must(etcd.Client(t).Put(t.Context(), "a", "the value"))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Ms-Error-Code", "AuthenticationFailed")
		w.Header().Set("X-Amz-Request-Id", "1")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>InvalidAccessKeyId</Code></Error>")
	}))
	t.Cleanup(server.Close)
	for i, c := range cases {
		name, _, _ := strings.Cut(strings.Join(c.files, ""), "=")
		t.Run(fmt.Sprint(i, "-", name), func(t *testing.T) {
			t.Parallel()
			c.check(&rig{t: t, etcd: etcd, dir: t.TempDir()}, server.URL)
		})
	}
}

// prepare writes the files of a case, and returns the daemon with its environment.
func (c credentialCase) prepare(r *rig, server string) (*stewardd, []string) {
	fill, listen := strings.NewReplacer("SERVER", server, "DIR", r.dir).Replace, lab.FreeAddr(r.t)
	for _, dir := range []string{"store", "copy", "credentials"} {
		if err := os.Mkdir(r.dir+"/"+dir, 0o700); err != nil {
			r.t.Fatal(err)
		}
	}
	for _, f := range c.files {
		name, text, _ := strings.Cut(f, "=")
		r.write("credentials/"+name, fill(text), cmp.Or(map[string]os.FileMode{"open": 0o644}[text], 0o600))
	}
	config := r.write("steward.yaml", fill(fmt.Sprintf(`store: DIR/store
%s
encryption: {none: true}
trust: {key_file: DIR/key}
listen: %q
clusters: [{endpoints: [%q], snapshot: {schedule: %q, spool: DIR/spool, jitter: 0s}}]`,
		strings.TrimSuffix("copies: ["+c.copy+"]", "copies: []"), listen, r.etcd.Endpoint(0), yearly)), 0o600)
	d := &stewardd{t: r.t, config: config, url: "http://" + listen, state: r.dir + "/state"}
	return d, []string{
		"CREDENTIALS_DIRECTORY=" + r.dir + "/credentials", "STATE_DIRECTORY=" + d.state, "HOME=" + r.dir,
		"STEWARD_STATE=" + r.dir + "/cli", "STEWARD_CONFIG=" + config, "AWS_EC2_METADATA_DISABLED=true",
	}
}

func (c credentialCase) check(r *rig, server string) {
	t := r.t
	d, env := c.prepare(r, server)
	run := func(program, args string, codes ...int) string {
		t.Helper()
		cmd := exec.Command(program, strings.Fields(args)...)
		cmd.Env = env
		out, err := cmd.CombinedOutput()
		if !slices.Contains(append(codes, 0), cmd.ProcessState.ExitCode()) {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
		return string(out)
	}
	want := func(out, pattern, otherwiseAbsent string) {
		t.Helper()
		if regexp.MustCompile(cmp.Or(pattern, otherwiseAbsent)).MatchString(out) != (pattern != "") {
			t.Errorf("want %q in:\n%s", pattern, out)
		}
	}
	want(run(os.Args[0], "check-config"), c.warning, "warning")
	d.run(env...)
	d.awaitLog(time.Minute, "backup done")
	d.reload(1)
	steward := lab.Built("steward")
	run(steward, "backup create")
	run(steward, "backup list")
	want(run(steward, "keys get a"), "the value", "")
	want(run(steward, "health", 3), c.finding, `copy-store|credential-unused`)
	lab.Eventually(t, time.Minute, "the daemon has the finding", func() error {
		_, body, err := d.get("/metrics")
		kind := regexp.MustCompile(`\\\[(.*?)\\\]`).FindStringSubmatch(c.finding)
		if err == nil && kind != nil && !strings.Contains(body, `kind="`+kind[1]) {
			err = fmt.Errorf("its metrics lack %s", kind[1])
		}
		return err
	})
}
