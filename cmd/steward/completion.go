package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
)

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

func completionCommand() *cli.Command {
	return &cli.Command{
		Name:      "completion",
		Usage:     "print the completion script of a shell",
		ArgsUsage: "bash|zsh|fish",
		Hidden:    true,
		Action: func(c *cli.Context) error {
			var script string
			switch shell := c.Args().First(); shell {
			case "bash":
				script = bashCompletion
			case "zsh":
				script = zshCompletion
			case "fish":
				script = fishCompletion
			default:
				return fail.New(fail.Usage, errors.New("want a shell: bash, zsh or fish"),
					"steward completion bash")
			}
			_, err := io.WriteString(c.App.Writer, script)
			return err
		},
	}
}

func manCommand() *cli.Command {
	return &cli.Command{
		Name:   "man",
		Usage:  "print the man page",
		Hidden: true,
		Action: func(c *cli.Context) error {
			page, err := documented().ToManWithSection(8)
			if err != nil {
				return fmt.Errorf("make the man page: %w", err)
			}
			_, err = io.WriteString(c.App.Writer, page)
			return err
		},
	}
}

// documented returns the command line for a document: the global flags are listed once, and each command has
// its description.
func documented() *cli.App {
	app := newApp(strings.NewReader(""), io.Discard, io.Discard)
	var describe func(commands []*cli.Command)
	describe = func(commands []*cli.Command) {
		for _, c := range commands {
			var own []cli.Flag
			for _, f := range c.Flags {
				if cat, ok := f.(cli.CategorizableFlag); !ok || cat.GetCategory() == "" {
					own = append(own, f)
				}
			}
			c.Flags = own
			if c.UsageText == "" {
				c.UsageText = "steward " + c.Name
			}
			c.UsageText += "\n\n" + c.Description
			describe(c.Subcommands)
		}
	}
	describe(app.Commands)
	app.Setup()
	return app
}
