package compat

import (
	"go/ast"
	"go/types"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestCommands reads the help of the built programs, which does not depend on the layout of their code.
func TestCommands(t *testing.T) {
	t.Parallel()
	current := list{}
	steward := machines.Program(t, "cmd/steward")
	// The help omits the last two, but shell profiles and packagers run them.
	for _, command := range []string{"steward", "steward completion", "steward man"} {
		addCommand(t, current, steward, command)
	}
	addCommand(t, current, machines.Program(t, "cmd/stewardd"), "stewardd")
	report(t, removals(releasedList(t, "commands", current), current))
}

var (
	// helpRow matches a row of commands or flags: the names, and the description.
	helpRow      = regexp.MustCompile(`^ +(\S.*?)  +(.*)`)
	helpVariable = regexp.MustCompile(`\$[A-Z][A-Z0-9_]+`)
)

// addCommand lists the flags of a command and of all commands below it.
func addCommand(t *testing.T, l list, program, command string) {
	args := append(strings.Fields(command)[1:], "--help-all")
	if strings.HasPrefix(command, "stewardd") {
		args[len(args)-1] = "--help"
	}
	help, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s --help: %v\n%s", command, err, help)
	}
	heading := ""
	for line := range strings.SplitSeq(string(help), "\n") {
		if line != "" && line[0] != ' ' {
			heading = line
		}
		row := helpRow.FindStringSubmatch(line)
		if row == nil {
			continue
		}
		for name := range strings.SplitSeq(row[1], ", ") {
			if strings.HasPrefix(heading, "COMMANDS") {
				addCommand(t, l, program, command+" "+name)
			} else if strings.HasSuffix(heading, "OPTIONS:") {
				flag, _, takesValue := strings.Cut(name, " ")
				if takesValue {
					flag += " VALUE"
				}
				l.add(command, flag)
				for _, variable := range helpVariable.FindAllString(row[2], -1) {
					l.add(command, variable)
				}
			}
		}
	}
	slices.Sort(l[command])
}

var (
	variableName = regexp.MustCompile(`^((STEWARD|ETCDCTL|AWS)_[A-Z0-9_]+|[A-Z]+_DIRECTORY|KUBECONFIG)$`)
	metricRow    = regexp.MustCompile("(?m)^\\| `(steward_[a-z_]+)` \\| ([^|]*)\\|")
)

// TestSurface guards variables, configuration keys, exit codes, routes and metrics.
func TestSurface(t *testing.T) {
	t.Parallel()
	current := list{}
	for p, n := range productNodes(t) {
		switch n := n.(type) {
		case *ast.BasicLit:
			if name := constantString(p, n); variableName.MatchString(name) {
				current.add("variables", name)
			}
		case *ast.CallExpr:
			if strings.HasPrefix(calleeName(p, n), "(*net/http.ServeMux).Handle") {
				current.add("routes", constantString(p, n.Args[0]))
			}
		case *ast.Ident:
			switch o := p.TypesInfo.Defs[n].(type) {
			case *types.Const:
				if o.Exported() && o.Type().String() == module+"internal/fail.Code" {
					current.add("exit codes", o.Name()+" "+o.Val().String())
				}
			case *types.TypeName:
				if o.Type().String() == module+"cmd/internal/config.Config" {
					schema{into: current, section: "configuration", tag: "yaml"}.addType("", "", o.Type())
				}
			}
		}
	}
	// No single scrape has every metric. TestMetricsDocumented ties this page to the code.
	for _, row := range metricRow.FindAllStringSubmatch(readFile(t, lab.Path("docs/reference/metrics.md")), -1) {
		current.add("metrics", row[1])
		for label := range strings.FieldsSeq(strings.ReplaceAll(row[2], ",", " ")) {
			current.add("metrics", row[1]+"{"+label+"}")
		}
	}
	for _, lines := range current {
		slices.Sort(lines)
	}
	report(t, removals(releasedList(t, "surface", current), current))
}
