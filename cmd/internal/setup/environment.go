package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/rootdir"
)

// proxyFile has variables for all units. A drop-in would show a proxy's password to every user.
const proxyFile = configDir + "/proxy.env"

// proxyVariables are those that Go's HTTP clients read, also in lower case.
var proxyVariables = []string{"HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"}

// ShareProxy gives this process and the units the same proxy, so that setup tests what the daemon will use.
// A variable of the environment replaces the stored one, even if it is empty. It returns the units' file, or
// nil without a proxy. It must precede the first request, after which Go ignores the environment.
func (m Machine) ShareProxy() ([]byte, error) {
	text, err := rootdir.ReadNamed(m.realPath(proxyFile), maxFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	stored := map[string]string{}
	for _, a := range conf.EnvFile(text) {
		stored[strings.ToUpper(a.Name)] = a.Value
	}
	var lines []string
	for _, name := range proxyVariables {
		upper, hasUpper := os.LookupEnv(name)
		lower, hasLower := os.LookupEnv(strings.ToLower(name))
		value := cmp.Or(upper, lower)
		if !hasUpper && !hasLower {
			value = stored[name]
		}
		if value == "" || name == "NO_PROXY" && lines == nil {
			continue
		}
		if !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
			return nil, fail.New(fail.Usage, fmt.Errorf("$%s is not one line of text", name), "correct or unset it")
		}
		if err := os.Setenv(name, value); err != nil {
			return nil, err
		}
		lines = append(lines, conf.EnvLine(name, value))
	}
	if lines == nil {
		return nil, nil
	}
	return []byte(header + strings.Join(lines, "\n") + "\n"), nil
}

// servicePath is the PATH that systemd gives to the daemon.
const servicePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// CheckPlugin returns an error unless the daemon can run an age plugin. Root may find one that the daemon
// cannot, such as a link into a home directory.
func (m Machine) CheckPlugin(name string) error {
	program := "age-plugin-" + name
	for _, dir := range filepath.SplitList(servicePath) {
		file, err := filepath.EvalSymlinks(m.realPath(filepath.Join(dir, program)))
		if err != nil || hiddenParent(filepath.Join("/", strings.TrimPrefix(file, m.Root))) != "" {
			continue
		}
		if st, err := os.Stat(file); err == nil && st.Mode().IsRegular() && st.Mode()&0o001 != 0 {
			return nil
		}
	}
	return fail.New(fail.Usage, fmt.Errorf("a recipient needs %s, which stewardd cannot run", program),
		hint.F("install a copy for all users, not a link: {install -m 0755 FILE /usr/local/bin/%s}", program))
}
