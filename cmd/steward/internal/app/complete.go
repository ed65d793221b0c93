package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// plainName matches the names from the store and from etcd that are offered. Neither a shell nor a terminal
// interprets any of their characters, and they cannot be taken for a flag.
var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$`)

const (
	// completeTimeout is how long a person waits for names from the store or from etcd.
	completeTimeout = 2 * time.Second
	// maxCandidates bounds what a shell receives.
	maxCandidates = 200
)

// completeCommand is what the completion scripts run. The last word is the one under the cursor.
func completeCommand(o Options) *command.Spec {
	return &command.Spec{
		Name: "complete", Summary: "print the completions of a command line", Args: "[WORD...]",
		Hidden: true, AnyArgs: true,
		RunBare: func(ctx context.Context, c *command.Call) error {
			for _, word := range completions(ctx, o, c.Arguments) {
				if _, err := fmt.Fprintln(c.Stdout, word); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// completions returns the words that can replace the last one. It never runs the command that was typed.
func completions(ctx context.Context, o Options, words []string) (found []string) {
	if len(words) == 0 {
		return nil
	}
	var before []string
	for _, word := range words[:len(words)-1] {
		before = append(before, unquoted(word))
	}
	l, ok := readLine(o, before)
	if !ok {
		return nil
	}
	word, prefix := words[len(words)-1], ""
	isFlag := strings.HasPrefix(word, "-") && !l.ended && l.open == ""
	if name, value, ok := strings.Cut(word, "="); ok && isFlag {
		l.open, word, prefix = strings.TrimLeft(name, "-"), value, name+"="
	}
	var candidates []string
	switch {
	case l.open != "":
		candidates = l.flagValues(ctx)
	case isFlag:
		candidates = l.flagNames()
	case len(l.command.Commands) > 0:
		candidates = l.command.CommandNames()
	default:
		candidates = l.argumentValues(ctx)
	}
	for _, c := range candidates {
		if strings.HasPrefix(c, word) && !slices.Contains(l.args, c) && len(found) < maxCandidates {
			found = append(found, prefix+c)
		}
	}
	return found
}

// unquoted returns a word as the shell would pass it, for the simple cases: quotes around it, or ~/.
func unquoted(word string) string {
	if rest, ok := strings.CutPrefix(word, "~/"); ok {
		return os.Getenv("HOME") + "/" + rest
	}
	return strings.Trim(word, `'"`)
}

// flagValues returns the values of the flag that waits for one.
func (l *typedLine) flagValues(ctx context.Context) []string {
	f := l.command.Flag(l.open)
	if f == nil {
		return nil
	}
	switch name := f.Placeholder(); {
	case f.Name() == "output":
		return l.command.Formats()
	case name == "BACKUP":
		return append(l.lookUp(ctx, command.Store, backupNames), "newest")
	case name == "MEMBER", name == "MEMBERS", l.open == "member":
		return l.lookUp(ctx, command.Etcd, memberNames)
	}
	return nil
}

// argumentValues returns the values of the next argument.
func (l *typedLine) argumentValues(ctx context.Context) (values []string) {
	usage := l.nextArgument()
	switch placeholderOf(usage) {
	case "ID":
		values = l.lookUp(ctx, command.Store, backupNames)
	case "MEMBER":
		values = l.lookUp(ctx, command.Etcd, memberNames)
	case "PLAN":
		values = l.lookUp(ctx, command.Store|command.State, planNames)
	}
	if strings.Contains(usage, "|newest") {
		values = append(values, "newest")
	}
	return values
}

// lookUp runs names as a command of its own, with the line's shared flags. It returns the plain
// names, and nothing after an error or after completeTimeout.
func (l *typedLine) lookUp(ctx context.Context, uses command.Groups,
	names func(context.Context, *command.Call) ([]string, error),
) []string {
	var found []string
	tree := command.NewTree(&command.Spec{
		Uses: uses,
		Run: func(ctx context.Context, s *command.Call) (err error) {
			found, err = names(ctx, s)
			return err
		},
	}, session.Env{Sources: l.sources})
	args := slices.Concat(l.global, []string{"--timeout=" + completeTimeout.String()})
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	done := make(chan fail.Code, 1)
	// A read from a dead mount cannot be interrupted: this goroutine then ends with the process.
	go func() { done <- tree.Run(ctx, args...) }()
	select {
	case code := <-done:
		if code == fail.OK {
			return slices.DeleteFunc(found, func(name string) bool { return !plainName.MatchString(name) })
		}
	case <-ctx.Done():
	}
	return nil
}

// backupNames returns the IDs of the backups, newest first.
func backupNames(ctx context.Context, s *command.Call) (ids []string, err error) {
	r, err := s.Repository(ctx)
	if err != nil {
		return nil, err
	}
	catalog, err := repo.BackupCatalog(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, b := range slices.Backward(catalog.Backups()) {
		ids = append(ids, string(b.ID))
	}
	return ids, nil
}

// memberNames returns the names of the members, and the IDs of those without a plain name.
func memberNames(ctx context.Context, s *command.Call) (names []string, err error) {
	access, err := s.ReadAccess()
	if err != nil {
		return nil, err
	}
	// The dead member is often the one to be named, so the survey ends in time to report the others' answers.
	ctx, cancel := context.WithTimeout(ctx, completeTimeout*3/4)
	defer cancel()
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil {
		return nil, err
	}
	for _, m := range v.Agreed().Members {
		names = append(names, cmp.Or(plainName.FindString(m.Name), fmt.Sprintf("%016x", m.ID)))
	}
	return names, nil
}

// planNames returns the IDs of the plans, the open one first.
func planNames(ctx context.Context, s *command.Call) (ids []string, err error) {
	all, err := plans.Find(ctx, s.Session)
	if err != nil {
		return nil, err
	}
	listed, err := all.Store.List(ctx)
	for _, p := range listed {
		ids = append(ids, p.ID)
	}
	return ids, err
}

// typedLine is what the words before the cursor say.
type typedLine struct {
	command *command.Spec
	sources config.Options
	args    []string
	// global are the global flags with their values, each as one word.
	global []string
	// open is the name of the flag that waits for its value.
	open string
	// ended reports that -- has ended the flags.
	ended bool
}

// readLine reads the complete words of a command line, without the program's name. It reports whether they
// name a command that exists.
func readLine(o Options, words []string) (*typedLine, bool) {
	tree := Tree(o)
	isGlobal := func(name string) bool {
		f := tree.Root.Flag(name)
		return f != nil && f.IsShared() && f.Name() != "output"
	}
	l := &typedLine{command: tree.Root, sources: o.Sources}
	for _, word := range words {
		switch {
		case l.open != "":
			if isGlobal(l.open) {
				l.global = append(l.global, "--"+l.open+"="+word)
			}
			l.open = ""
		case word == "--" && !l.ended:
			l.ended = true
		case len(word) > 1 && word[0] == '-' && !l.ended:
			name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
			if tree.TakesValue(name) && !hasValue {
				l.open = name
			} else if isGlobal(name) {
				l.global = append(l.global, word)
			}
		case len(l.command.Commands) == 0:
			l.args = append(l.args, word)
		case word != "help":
			if l.command = l.command.Find(word); l.command == nil {
				return nil, false
			}
		}
	}
	return l, true
}

// flagNames returns the flags that the command's help shows.
func (l *typedLine) flagNames() []string {
	names := []string{"--help", "--help-all"}
	for _, f := range l.command.Shown() {
		names = append(names, "--"+f.Name())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// placeholder finds the name of a value in the help of an argument.
var placeholder = regexp.MustCompile(`^\[?([A-Z_]+)(?:$|[|.\]])`)

// placeholderOf returns the name of the value that a help text describes, such as MEMBER; "" without one.
func placeholderOf(usage string) string {
	if m := placeholder.FindStringSubmatch(usage); m != nil {
		return m[1]
	}
	return ""
}

// nextArgument returns the usage of the next argument, as in "[ID|newest...]"; "" if none can follow.
func (l *typedLine) nextArgument() string {
	usage := strings.Fields(l.command.Args)
	switch n := len(usage); {
	case len(l.args) < n:
		return usage[len(l.args)]
	case n > 0 && strings.Contains(usage[n-1], "..."):
		return usage[n-1]
	}
	return ""
}

// The scripts pass the words up to the cursor to `steward complete`, and expand nothing of its answer.
// Without an answer they complete file names.
const bashCompletion = `# bash completion for steward: source it, or put it into /usr/share/bash-completion/completions/steward
_steward() {
  # COMP_WORDS would be split at the colon of s3://.
  local line="${COMP_LINE:0:COMP_POINT}" words
  read -ra words <<<"$line"
  [[ "$line" == *[[:space:]] ]] && words+=("")
  mapfile -t COMPREPLY < <("${words[0]/#\~/$HOME}" complete -- "${words[@]:1}" 2>/dev/null </dev/null)
  [[ "$COMP_WORDBREAKS" != *=* ]] || COMPREPLY=("${COMPREPLY[@]#*=}")
}
complete -o bashdefault -o default -F _steward steward
`

const zshCompletion = `#compdef steward
# zsh completion for steward: put it into a directory of $fpath as _steward
_steward() {
  local -a found
  found=(${(f)"$("${words[1]/#\~/$HOME}" complete -- "${(@)words[2,CURRENT]}" 2>/dev/null </dev/null)"})
  if (( $#found )); then compadd -V steward -a found; else _files; fi
}
if [[ "${funcstack[1]}" == _steward ]]; then _steward "$@"; else compdef _steward steward; fi
`

const fishCompletion = `# fish completion for steward: put it into ~/.config/fish/completions as steward.fish
function __steward_complete
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    set -l found ($words[1] complete -- $words[2..] "$word" 2>/dev/null </dev/null)
    if set -q found[1]
        printf '%s\n' $found
    else
        __fish_complete_path "$word"
    end
end
complete -c steward -f -k -a '(__steward_complete)'
`

func completionCommand() *command.Spec {
	return &command.Spec{
		Name:    "completion",
		Summary: "print the completion script of a shell",
		Args:    "[bash|zsh|fish]",
		Hidden:  true,
		RunBare: func(_ context.Context, c *command.Call) error {
			var script string
			switch c.Arg(0) {
			case "bash":
				script = bashCompletion
			case "zsh":
				script = zshCompletion
			case "fish":
				script = fishCompletion
			default:
				return fail.New(fail.Usage, errors.New("want a shell: bash, zsh or fish"),
					hint.F("{steward completion bash}"))
			}
			return c.Print(script)
		},
	}
}

func manCommand(o Options) *command.Spec {
	return &command.Spec{
		Name:    "man",
		Summary: "print the man page",
		Hidden:  true,
		RunBare: func(_ context.Context, c *command.Call) error {
			page, err := Tree(o).ManPage()
			if err != nil {
				return fmt.Errorf("make the man page: %w", err)
			}
			return c.Print(page)
		},
	}
}
