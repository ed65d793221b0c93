package app

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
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
