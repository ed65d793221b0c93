package cmdline

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/internal/host/conf"
)

var helpLine = regexp.MustCompile(`^  (?:(-\w), |    )--([\w-]+)(?: (\S+))?(?:  |$)`)

// helpOptions are the options that a program's help names, and whether they take a value.
func helpOptions(help string) options {
	o := options{}
	for line := range strings.Lines(help) {
		if m := helpLine.FindStringSubmatch(strings.TrimRight(line, "\n")); m != nil {
			o[m[2]] = m[3] != ""
			if m[1] != "" {
				o[m[1][1:]] = m[3] != ""
			}
		}
	}
	return o
}

func compareOptions(t *testing.T, of string, got options, help string) {
	t.Helper()
	want := helpOptions(help)
	if len(want) < 15 {
		t.Fatalf("%s: the help names %d options", of, len(want))
	}
	for name, value := range want {
		if now, ok := got[name]; !ok || now != value {
			t.Errorf("%s: option %s takes a value: %v in its help, %v (known: %v) in the table", of, name,
				value, now, ok)
		}
	}
}

// TestOptions: the tables of container options say what Debian's podman and docker say of themselves,
// and those that are installed here.
func TestOptions(t *testing.T) {
	files, err := filepath.Glob("testdata/options/*.txt")
	if err != nil || len(files) != 4 {
		t.Fatalf("%d files: %v", len(files), err)
	}
	for _, file := range files {
		help, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		table := clientOptions
		if strings.HasSuffix(file, "_run.txt") {
			table = runOptions
		}
		compareOptions(t, filepath.Base(file), table, string(help))
	}
	for _, program := range []string{"podman", "docker"} {
		if help, err := exec.Command(program, "run", "--help").Output(); err == nil {
			compareOptions(t, program+" run of this machine", runOptions, string(help))
		}
	}
}

// TestUnknownOption: an option that is not known makes the whole command unclear, and never takes or
// leaves the word behind it.
func TestUnknownOption(t *testing.T) {
	args := func(line string) (all []conf.Argument) {
		for word := range strings.FieldsSeq(line) {
			all = append(all, conf.Argument{Text: word})
		}
		return all
	}
	for line, want := range map[string]string{
		"-itd --rm -v/a:/b -e=X=y --net host image etcd --name a": "image",
		"--pull always -u 0 --privileged=true image":              "image",
		"--of-tomorrow image etcd":                                "",
		"-Z image etcd":                                           "",
		"--rm --name":                                             "",
		"--rm":                                                    "",
	} {
		run, err := parseRun("docker", args(line))
		if run.image != want && err == nil || (err != nil) != (want == "") {
			t.Errorf("%s: image %q, %v; want %q", line, run.image, err, want)
		}
	}
}

// TestPathInOption checks that a path behind a short option is its value, as in nsenter -n/proc/1/ns/net.
func TestPathInOption(t *testing.T) {
	args := []conf.Argument{{Text: "-n/proc/1/ns/net"}, {Text: "etcd"}}
	_, rest, err := newOptions("t", "*").parse("nsenter", args)
	if err != nil || len(rest) != 1 || rest[0].Text != "etcd" {
		t.Errorf("got %v, %v", rest, err)
	}
}
