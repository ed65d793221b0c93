package conf

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"etcd-steward/integration/lab"
)

// randomUnits scatters units, drop-ins, masks and broken links over systemd's directories.
func randomUnits(t *testing.T, rng *rand.Rand) Tree {
	root := t.TempDir()
	names := []string{
		"a-b.service", "a@.service", "a@x.service", "a-b.service.d/1.conf", "a-.service.d/1.conf",
		"a@.service.d/2.conf", "service.d/3.conf", "../system.conf",
	}
	for i := range rng.IntN(12) {
		path := filepath.Join(root, UnitDirs[rng.IntN(len(UnitDirs))], names[rng.IntN(len(names))])
		_ = os.Remove(path)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		switch rng.IntN(6) {
		case 0:
			err = errors.Join(err, os.Symlink("/dev/null", path))
		case 1:
			err = errors.Join(err, os.Symlink("missing", path))
		default:
			text := fmt.Appendf(nil, "[Service]\nEnvironment=V%d=1\n[Manager]\nDefaultEnvironment=D=1\n", i)
			err = errors.Join(err, os.WriteFile(path, text, 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return Tree(root)
}

func TestIndexChangesNoResult(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 100 {
		root := randomUnits(t, rng)
		index := NewUnitIndex(root)
		for _, name := range []string{"a-b.service", "a@x.service", "a@y.service"} {
			want, wantErr := LoadService(root, name)
			got, err := index.Load(name)
			if !reflect.DeepEqual(got, want) || !errors.Is(err, wantErr) {
				t.Fatalf("got %+v, %v\nwant %+v, %v", got, err, want, wantErr)
			}
			wantEnv, _ := want.environment(root, nil, defaultEnvironment(root))
			env, _ := index.Environment(got, nil)
			if !reflect.DeepEqual(env, wantEnv) {
				t.Fatalf("%s has the variables %v, want %v", name, env, wantEnv)
			}
		}
	}
}
