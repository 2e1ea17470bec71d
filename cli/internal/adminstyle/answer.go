package adminstyle

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// answer returns the usage error that points to the built-in rabbitmqadmin, or to our own command.
func (l *line) answer(app *cli.App, inAdvance bool) error {
	var hints []string
	if inAdvance && len(l.named) <= len(strings.Fields(l.op.places)) && !strings.HasPrefix(l.named[0], "password") {
		hints = append(hints, fmt.Sprintf("if %s really is the name, write -- before it, after all flags", ui.ShellWord(l.named[0])))
	}
	if slices.Contains(onlyOurs, l.op.name()) {
		return exit.Errorf(exit.Usage, strings.Join(hints, "; "), "that is rabbitmqadmin's syntax; leave out %q", l.op.places+"=")
	}
	if ours := l.unknownToTheTool(); ours != "" { // A line to paste would fail, or act on another broker.
		hints = append(hints, "the built-in rabbitmqadmin doesn't know "+ours+", and takes its broker from -H and -P")
		return exit.Errorf(exit.Usage, strings.Join(hints, "; "), "that is rabbitmqadmin's syntax; for ours, see: %s", l.op.help(app))
	}
	if len(l.unknown) > 0 {
		hints = append(hints, "left out, since rabbitmqadmin doesn't know it either: "+ui.ShellLine(l.unknown))
	}
	hints = append(hints, "rabbitmqadmin takes the broker from -H and -P, not from --url; mirrormq help lists our own commands")
	return exit.Errorf(exit.Usage, strings.Join(hints, "; "),
		"that is rabbitmqadmin's syntax; write instead:\n   mirrormq rabbitmqadmin %s", ui.ShellLine(l.forTheTool()))
}

// unknownToTheTool returns the name of a flag or variable that is in use, and that rabbitmqadmin would
// refuse or ignore. It returns "" if there is none.
func (l *line) unknownToTheTool() string {
	for _, f := range l.flags {
		if name, _, _ := strings.Cut(f.shown[0], "="); f.option == "" && name != "--vhost" {
			return "our flag " + ui.ShellWord(name)
		}
	}
	for _, name := range []string{brokerurl.URLVariable, brokerurl.APIVariable} {
		if _, set := os.LookupEnv(name); set {
			return name
		}
	}
	return ""
}

// help returns the command line that explains our own command for the operation.
func (o *operation) help(app *cli.App) string {
	for _, spelling := range slices.Backward(strings.Split(o.spellings, ",")) {
		words := strings.Fields("mirrormq " + spelling)
		if command, end := cmdline.FindCommand(app, words); command != nil {
			return strings.Join(words[:end], " ") + " --help"
		}
	}
	return "mirrormq help"
}

// forTheTool returns the user's words in rabbitmqadmin's order. A placeholder stands for each password,
// because standard error often ends up in a log.
func (l *line) forTheTool() (words []string) {
	for _, f := range l.flags {
		words = append(words, f.shown...)
	}
	words = append(words, strings.Fields(l.op.name())...)
	for _, key := range l.op.keys() {
		switch value, given := l.fields[key]; {
		case !given:
		case key == "file":
			words = append(words, value)
		case strings.HasPrefix(key, "password"):
			words = append(words, key+"="+strings.ToUpper(key))
		default:
			words = append(words, key+"="+value)
		}
	}
	return append(words, l.columns...)
}
