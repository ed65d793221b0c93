package control

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// A Slot is a way in which this machine can run a new etcd.
type Slot struct {
	Kind host.Kind
	// Name is the name of the new unit or pod.
	Name string
	// File is the manifest or the environment file that CreateEtcd writes.
	File string
	// Unit starts Binary.
	Unit, Binary string
	// Image is that of a static pod.
	Image string
	// PKI are the certificates that are in place for it; nil if there are none, or several.
	PKI *PKI
	// Why is how the slot was recognised.
	Why string
}

// binaries are where installers put etcd.
var binaries = []string{
	"/usr/local/bin/etcd", "/usr/bin/etcd", "/opt/bin/etcd", "/opt/etcd/bin/etcd",
	"/usr/local/sbin/etcd",
}

// Binaries returns the etcd programs on a machine, first the one that its etcd runs. Those in images do not
// count, nor does a script that runs one: it would pass the member's own settings and data.
func Binaries(m *host.Machine, e *host.Workload) []string {
	all := slices.Clone(binaries)
	if e != nil && !e.Container && path.IsAbs(e.Path) {
		all = slices.Insert(all, 0, e.Path)
	}
	if k0s := m.Controller(); k0s != nil {
		all = slices.Insert(all, 0, k0s.Dir+"/bin/etcd")
	}
	all = slices.DeleteFunc(all, func(name string) bool {
		return !m.Tree().Exists(name) || e != nil && slices.Contains(e.Files, name)
	})
	for i, name := range all {
		all[i] = m.Path(name)
	}
	return all
}

// What CreateEtcd writes for a binary.
const (
	newUnit     = "etcd.service"
	newUnitFile = "/etc/systemd/system/" + newUnit
	newEnvFile  = "/etc/etcd.env"
)

// Slots returns how this machine can run a new etcd, the most specific first: as a static pod if there is a
// kubelet with its directory; as etcd.service with /etc/etcd.env if there is a binary. If the machine has an
// etcd, even one that was never started, there are none.
func Slots(m *host.Machine) []Slot {
	if len(m.Etcds) > 0 || len(m.Missed) > 0 || m.Owner != nil {
		return nil
	}
	var all []Slot
	if st, err := m.Tree().Stat(m.Manifests); err == nil && st.IsDir() {
		all = append(all, Slot{
			Kind: host.StaticPod, Name: "etcd", File: path.Join(m.Manifests, "etcd.yaml"),
			Why: "the kubelet runs the manifests in " + m.Manifests,
		})
	}
	if i := slices.IndexFunc(binaries, m.Tree().Exists); i >= 0 && checkUnitFree(m) == nil {
		all = append(all, Slot{
			Kind: host.Unit, Name: "etcd", File: newEnvFile, Unit: newUnit, Binary: binaries[i],
			Why: binaries[i] + " is installed",
		})
	}
	for i := range all {
		if k, _, err := findPKI(m, all[i].Kind, nil, ""); err == nil && k != (PKI{}) {
			all[i].PKI = &k
		}
	}
	return all
}

// checkUnitFree returns an error if the new unit's name is taken by a mask, or by a unit that runs no known
// etcd.
func checkUnitFree(m *host.Machine) error {
	s, err := conf.LoadService(m.Tree(), newUnit)
	switch {
	case s.Path != "":
		return fail.Refused(fmt.Errorf("%s already exists, but steward finds no etcd that it runs", s.Path),
			hint.F("check it with: {systemctl cat %s}; then repair or remove it", newUnit))
	case s.Masked:
		return fail.Refused(errors.New(newUnit+" is masked"), hint.F("{systemctl unmask %s}", newUnit))
	case !conf.IsMissing(err):
		return fmt.Errorf("read %s: %w", newUnit, err)
	}
	return nil
}

// imageHint is the hint if a static pod's image is unknown.
const imageHint = "pass the image that the other members run, as in --image registry.k8s.io/etcd:3.6.5-0"

// ChooseSlot returns the slot for a new etcd. An image means a static pod. If there are two slots, the kind
// of another member (like, or nil) decides, else the certificates that are in place. Otherwise it is an
// error.
func ChooseSlot(m *host.Machine, image string, like *Template) (Slot, error) {
	all := Slots(m)
	chosen := matchSlots(all, image, like)
	switch {
	case len(all) == 0 || len(chosen) == 0 && image != "":
		return Slot{}, explainNoSlot(m)
	case len(chosen) != 1:
		return Slot{}, fail.Refused(fmt.Errorf("this machine can run etcd in %d ways: %s; %s", len(all),
			all[0].Why, all[1].Why),
			"for a static pod "+imageHint+"; for a unit install etcd.service, and repeat the command")
	}
	s := chosen[0]
	if s.Kind == host.Unit {
		return s, nil
	}
	if s.Image = image; image == "" && like != nil && like.Kind == host.StaticPod {
		s.Image = like.Image
	}
	if s.Image == "" {
		return Slot{}, fail.Refused(fmt.Errorf("image of the static pod unknown (%s)", s.Why), imageHint)
	}
	if err := checkImage(s.Image); err != nil {
		return Slot{}, fail.New(fail.Usage, err, imageHint)
	}
	return s, nil
}

func matchSlots(all []Slot, image string, like *Template) []Slot {
	filter := func(match func(s Slot) bool) []Slot {
		return slices.DeleteFunc(slices.Clone(all), func(s Slot) bool { return !match(s) })
	}
	if image != "" {
		return filter(func(s Slot) bool { return s.Kind == host.StaticPod })
	}
	if len(all) == 1 {
		return all
	}
	if like != nil {
		if alike := filter(func(s Slot) bool { return s.Kind == like.Kind }); len(alike) == 1 {
			return alike
		}
	}
	// A unit can use kubeadm's certificates, too, but they rather suggest a static pod.
	return filter(func(s Slot) bool {
		return s.PKI != nil && (s.Kind == host.StaticPod || s.PKI.Cert != kubeadmPair().Cert)
	})
}

// explainNoSlot returns why no etcd can be created here.
func explainNoSlot(m *host.Machine) error {
	err, advice := errors.New("this machine has no etcd, and none can be created"),
		hint.Plain("install etcd with its unit or kubeadm's manifest, and repeat the command")
	if taken := checkUnitFree(m); taken != nil {
		err, advice = fmt.Errorf("%w: %w", err, taken), fail.AdviceOf(taken)
	} else if len(m.Missed) > 0 {
		err = fmt.Errorf("%w: %s seems to run one, but steward does not understand how", err, m.Missed[0])
		advice = hint.F("{steward config show} gives the reason; stop and disable it if it is not needed")
	} else if len(m.Problems) > 0 {
		err = fmt.Errorf("%w; problem in %s", err, m.Problems[0])
	}
	return fail.Refused(err, advice)
}
