package rabbitmqctl

import (
	"cmp"
	"strconv"
	"strings"
)

// generalOptions declares the options that every command accepts, in the form of a usage text.
const generalOptions = `--node|-n <node> --timeout|-t <seconds> --vhost|-p <vhost> --formatter <formatter> --printer <printer>
	--priority <priority> --apply-to <kind> --description <text> --tags <tags> --default-queue-type <type> --format <format>
	--erlang-cookie <cookie> --hostname <name> --quiet|-q --silent|-s --no-table-headers --table-headers --dry-run --longnames|-l
	--online --offline --local --skip-if-unchanged --help|-h`

// option is an option of a command.
type option struct {
	key        string // in ctl.options: the long name without its dashes
	takesValue bool
}

// optionsOf returns the options that a usage text declares, by long and short name. The text
// declares a switch as "--all" or "--all|-a", and an option with a value as "--pid|-P <pid>".
func optionsOf(usage string) map[string]option {
	known := make(map[string]option)
	words := append(strings.Fields(usage), "")
	for i, word := range words {
		if word = strings.TrimPrefix(word, "["); !strings.HasPrefix(word, "--") {
			continue
		}
		names := strings.Split(strings.TrimSuffix(word, "]"), "|")
		for _, name := range names {
			known[name] = option{names[0][2:], !strings.HasSuffix(word, "]") && strings.HasPrefix(words[i+1], "<")}
		}
	}
	return known
}

// parseOptions splits a command line into options and arguments. It accepts the general options and
// those of the given usage text. It skips unknown options, and returns an error for the first of them.
func parseOptions(args []string, usage string) (options map[string]string, rest []string, err error) {
	options, known := make(map[string]string), optionsOf(usage+" "+generalOptions)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		name, value, given := strings.Cut(arg, "=")
		switch o, is := known[name]; {
		case arg == "--":
			return options, append(rest, args[i+1:]...), err
		case o.takesValue && given:
			options[o.key] = value
		case o.takesValue && i+1 < len(args):
			i++
			options[o.key] = args[i]
		case is && !o.takesValue && !given:
			options[o.key] = "true"
		case len(arg) > 1 && arg[0] == '-':
			err = cmp.Or(err, fail(exitUsage, "Invalid options for this command:\n\n%s", arg))
		default:
			rest = append(rest, arg)
		}
	}
	return options, rest, err
}

// wordsOf returns the words of a command line that are not options. The first one names the command.
func wordsOf(args []string) []string {
	_, words, _ := parseOptions(args, "") // The command's own options are not known yet.
	return words
}

func (x *ctl) has(option string) bool { return x.options[option] != "" }

// number returns the value of an option that must be a non-negative integer. If the option is absent,
// number returns the given default.
func (x *ctl) number(option string, otherwise int) (int, error) {
	text, given := x.options[option]
	if !given {
		return otherwise, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, fail(exitUsage, "Invalid options for this command:\n\n--%s: %s", option, text)
	}
	return n, nil
}

func parsePositive(arg string) (int, error) {
	n, err := strconv.Atoi(arg)
	if err != nil || n < 1 {
		return 0, badArgument("%s: want a positive integer", arg)
	}
	return n, nil
}
