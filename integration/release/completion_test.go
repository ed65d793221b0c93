package release

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// pressTab has a script for each shell that prints the completions of the line $1.
var pressTab = map[string]string{
	"bash": `source <(steward completion bash)
		COMP_LINE=$1 COMP_POINT=${#1} COMP_WORDBREAKS=' =:'
		_steward
		printf '%s\n' "${COMPREPLY[@]}"`,
	"zsh": `zsh -fc 'compdef() { :; }; _files() { :; }; compadd() { print -rl -- ${(P)@[-1]}; }
		source <(steward completion zsh)
		words=("${(@s: :)1}"); CURRENT=$#words
		_steward' zsh "$1"`,
	"fish": `mkdir -p empty; cd empty
		HOME=$OLDPWD fish --no-config -c 'steward completion fish | source; complete -C $argv[1]' "$1"`,
}

// offers waits until a shell offers exactly these words. On a busy machine a lookup can run out of time.
func (s *shell) offers(name, line string, want ...string) {
	s.t.Helper()
	lab.Eventually(s.t, time.Minute, name+" completes "+line, func() error {
		stdout, stderr, err := s.try(pressTab[name], line)
		if got := strings.Fields(stdout); err != nil || stderr != "" || !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q; %w %s", got, want, err, stderr)
		}
		return nil
	})
}

// TestCompletion presses Tab in real shells.
func TestCompletion(t *testing.T) {
	t.Parallel()
	needPrograms(t, "zsh", "fish")
	s := unpackGolden(t, "testdata/golden/format-1.tar.gz")
	ids := strings.Fields(s.run(`steward backup list | awk '/^01/ {print $1}'`))
	if len(ids) != 3 {
		t.Fatalf("backups: %q", ids)
	}
	plain := strings.Fields(s.run(`ls plain/main/*/snapshots/*/*.json | sed 's/.*-//; s/.json//'`))
	plan := strings.TrimSpace(s.run(`cd store/main/coordination/plans
		for name in '$(touch pwned)' $'\e[2J' --yes '*'; do cp -r -- "$(cat "$OLDPWD/plan")" "$name"; done
		cat "$OLDPWD/plan"`))
	for name := range pressTab {
		s.offers(name, "steward backup ver", "verify")
		s.offers(name, "steward backup prune --keep-d", "--keep-daily")
		s.offers(name, "steward plan rollback ", plan)
		s.offers(name, "steward --store file://"+s.dir+"/plain backup show 0", plain...)
	}
	s.offers("bash", "steward backup show ", append(ids, "newest")...)
	s.offers("bash", "steward backup verify "+ids[0]+" --deep 0", ids[1:]...)
	s.offers("bash", "steward keys get /a --id=0", ids...)
	s.offers("zsh", "steward keys get /a --id=n", "--id=newest")
	s.offers("bash", "steward backup list -o j", "json")
	s.offers("bash", "steward backup show "+ids[0]+" ")
	s.offers("bash", "steward restore kit --id ") // a kit's, not a backup's
	s.offers("bash", "steward comple")            // hidden
	s.offers("bash", "steward bakup ")
}

// TestCompletionOfMembers: a member with a hostile name is offered by its ID, and a dead one by its name.
func TestCompletionOfMembers(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	var members []*lab.EtcdMember
	for _, name := range []string{"$(>pwned)", "m2", "m3"} {
		members = append(members,
			&lab.EtcdMember{Name: name, DataDir: t.TempDir(), PeerURL: "http://" + lab.FreeAddr(t)})
	}
	etcd := lab.StartEtcdMembers(t, lab.EtcdOptions{UnsafeNoFsync: true}, members)
	list, err := etcd.Client(t).MemberList(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"", "m2", "m3"}
	for _, m := range list.Members {
		if m.Name == members[0].Name {
			want[0] = fmt.Sprintf("%016x", m.ID)
		}
	}
	etcd.Members[2].Proc.Kill()
	s := newShell(t)
	s.offers("bash", "steward member remove --endpoints "+etcd.Endpoint(1)+" ", want...)
	s.offers("bash", "steward member add --endpoints "+etcd.Endpoint(1)+" ") // a new name
	s.run("test ! -e pwned")
}

// TestCompletionInTrouble: completion ends, succeeds and prints nothing, whatever fails or hangs.
func TestCompletionInTrouble(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	s := newShell(t, "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "STEWARD_CONFIG=steward.yaml")
	s.run(`echo "listen: $1" >steward.yaml`, lab.NoListener)
	s.run("mkfifo -m 0600 fifo")
	for _, line := range []string{
		"plan show", "plan show --store /missing", "plan show --config fifo", "plan show --timeout x",
		"plan show --store s3://bucket --s3-endpoint https://" + mute.Addr().String(),
		"member remove --endpoints http://" + mute.Addr().String(),
	} {
		if out := s.run("timeout 60 steward complete -- " + line + " '' 2>&1"); out != "" {
			t.Errorf("%s: %s", line, out)
		}
	}
}
