package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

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
