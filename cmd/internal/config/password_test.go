package config

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
)

// TestPasswordBelongsToItsUser tries every combination of file, credential, environment and flags. Each
// password is "SOURCE-of-USER", with the user that its source names, or "any".
func TestPasswordBelongsToItsUser(t *testing.T) {
	type source struct{ user, password string }
	var all []source
	for _, user := range []string{"", "root", "pat"} {
		all = append(all, source{user, ""}, source{user, "inline"}, source{user, "apart"})
	}
	secret := func(name string, s source) string {
		if s.user == "" || name == "flag" && s.password == "apart" {
			return name + "-of-any"
		}
		return name + "-of-" + s.user
	}
	check := func(file, variables, flags source) {
		text, vars := "clusters:\n- endpoints: ['http://a:1']\n", map[string]string{}
		if file.user != "" {
			text += "  username: " + file.user + "\n"
		}
		switch file.password {
		case "inline":
			text += "  password_file: " + write(t, secret("file", file)) + "\n"
		case "apart":
			vars["CREDENTIALS_DIRECTORY"] = t.TempDir()
			fixture.Put(t, vars["CREDENTIALS_DIRECTORY"], "etcd-password", secret("file", file))
			_ = os.Chmod(vars["CREDENTIALS_DIRECTORY"]+"/etcd-password", 0o600)
		}
		vars["ETCDCTL_USER"] = variables.user
		switch variables.password {
		case "inline":
			vars["ETCDCTL_USER"] += ":" + secret("variable", variables)
		case "apart":
			vars["ETCDCTL_PASSWORD"] = secret("variable", variables)
		}
		opts := Options{Etcdctl: true, CheckEtcdLater: true, LookupEnv: env(vars)}
		if flags.password == "inline" {
			opts.Flags = []Flag{{"--user", "cluster.username", flags.user + ":" + secret("flag", flags)}}
		} else if flags.user != "" {
			opts.Flags = []Flag{{"--user", "cluster.username", flags.user}}
		}
		if flags.password == "apart" {
			path := write(t, secret("flag", flags))
			opts.Flags = append(opts.Flags, Flag{"--password-file", "cluster.password_file", path})
		}
		user, want := cmp.Or(flags.user, variables.user, file.user), ""
		for i, s := range []source{file, variables, flags} {
			password := secret([]string{"file", "variable", "flag"}[i], s)
			if s.password != "" && (strings.HasSuffix(password, "-any") || s.user == user) {
				want = password
			}
		}
		cfg, err := resolve(t, text, opts)
		if err != nil {
			t.Fatal(err)
		}
		etcd, err := cfg.Clusters[0].Etcd()
		name := fmt.Sprintf("file %v, variables %v, flags %v", file, variables, flags)
		switch {
		case user == "" && etcd.Username+etcd.Password != "", user != "" && want == "" && err == nil:
			t.Errorf("%s: got %s:%s, want no password", name, etcd.Username, etcd.Password)
		case user != "" && want != "" && (etcd.Username != user || etcd.Password != want):
			t.Errorf("%s: got %s:%s, %v; want %s:%s", name, etcd.Username, etcd.Password, err, user, want)
		}
	}
	given := slices.DeleteFunc(slices.Clone(all), func(s source) bool { return s == source{"", "inline"} })
	for _, file := range all[:6] {
		for _, variables := range given {
			for _, flags := range given {
				check(file, variables, flags)
			}
		}
	}
}
