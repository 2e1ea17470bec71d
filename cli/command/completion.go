package command

import (
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// The completion scripts below call the hidden command `completion words`. That command prints the
// completions of the last word, one per line, or exits with code 1 if the shell should complete file
// names.
const bashCompletion = `# bash completion for mirrormq; load it with: source <(mirrormq completion bash)
_mirrormq() {
  local program="${COMP_WORDS[0]/#\~/$HOME}" answer line
  type -P "$program" >/dev/null || program=mirrormq
  COMPREPLY=()
  answer=$("$program" completion words --line "${COMP_LINE:0:COMP_POINT}" --replaces="$2" 2>/dev/null) || return 0
  compopt +o default 2>/dev/null
  while IFS= read -r line; do
    [[ -n "$line" ]] && COMPREPLY+=("$line")
  done <<< "$answer"
}
complete -o default -F _mirrormq mirrormq
`

const zshCompletion = `#compdef mirrormq
# zsh completion for mirrormq; load it with: source <(mirrormq completion zsh)
_mirrormq() {
  local program="${(Q)words[1]/#\~/$HOME}" answer line
  local -a found
  whence -p -- "$program" >/dev/null || program=mirrormq
  answer=$("$program" completion words -- "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null) || { _files; return }
  for line in "${(@f)answer}"; do
    [[ -n "$line" ]] && found+=("${${line%%$'\t'*}//:/\\:}:${line#*$'\t'}")
  done
  _describe 'mirrormq' found
}
if [[ "$funcstack[1]" == _mirrormq ]]; then _mirrormq "$@"; else compdef _mirrormq mirrormq; fi
`

const fishCompletion = `# fish completion for mirrormq; load it with: mirrormq completion fish | source
function __mirrormq_words
  set -l words (commandline -opc)
  set -l word (commandline -ct | string replace -r '^["\']' '' | string unescape)
  $words[1] completion words -- $words[2..-1] "$word" 2>/dev/null
  or __fish_complete_path (commandline -ct)
end
complete -c mirrormq -f -a '(__mirrormq_words)'
`

func completionCommand() *cli.Command {
	script := func(shell, text string) *cli.Command {
		return &cli.Command{
			Name: shell, Usage: "print the script for " + shell,
			Action: func(c *cli.Context) error {
				_, err := io.WriteString(c.App.Writer, text)
				return err
			},
		}
	}
	return &cli.Command{
		Name:  "completion",
		Usage: "print a shell's completion script",
		Description: `The script also completes the names of queues, exchanges, users and vhosts, if a
broker responds quickly. It finds the broker from --api and --url on the command
line, or from MIRRORMQ_API and MIRRORMQ_URL.

Examples:
   source <(mirrormq completion bash)
   mirrormq completion zsh > "${fpath[1]}/_mirrormq"
   mirrormq completion fish > ~/.config/fish/completions/mirrormq.fish`,
		Subcommands: []*cli.Command{script("bash", bashCompletion), script("zsh", zshCompletion), script("fish", fishCompletion), wordsCommand()},
	}
}

// errFiles tells the shell to complete file names.
var errFiles = exit.Silently(exit.Failure)

func wordsCommand() *cli.Command {
	return hidden(&cli.Command{
		Name: "words", Usage: "print the completions of the last word", ArgsUsage: "[WORD …]",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "line", Usage: "`TEXT` up to the cursor, as bash passes it"},
			&cli.StringFlag{Name: "replaces", Usage: "`TEXT` at the end of the line that bash replaces"},
		},
		Action: func(c *cli.Context) error {
			words, last := c.Args().Slice(), typedWord{}
			for i := range words[:max(len(words)-1, 0)] {
				words[i] = os.ExpandEnv(words[i]) // The shell passes the words unexpanded.
			}
			if c.IsSet("line") {
				if words, last = splitLine(c.String("line")); last.redirected {
					return errFiles
				}
				words = words[min(1, len(words)):] // Drop the program's name.
			}
			if len(words) == 0 {
				return nil
			}
			s := suggester{app: c.App, ask: namesOf(c.Context)}
			list, files := s.suggest(words)
			if files {
				return errFiles
			}
			for _, o := range list {
				text := o.text + "\t" + o.about
				if c.IsSet("line") {
					text = last.complete(o.text, c.String("replaces"))
				}
				if _, err := fmt.Fprintln(c.App.Writer, text); err != nil {
					return err
				}
			}
			return nil
		},
	})
}
