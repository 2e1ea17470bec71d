package rabbitmqctl

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/text/wrap"
)

// command is a command of RabbitMQ's tools.
type command struct {
	name string
	// arguments is the usage text. It also declares the command's own options: see parseOptions.
	arguments   string
	help        string
	least, most int           // the minimum and maximum number of arguments; a maximum of -1 means no limit
	timeout     time.Duration // the default of --timeout; 0 means 10 minutes
	needs       need
	run         action
}

// action runs a command with the arguments that follow the command's name.
type action func(ctx context.Context, x *ctl, args []string) error

// need says what Run does before it calls a command's action.
type need int

const (
	connected   need = iota // Run finds the broker
	awaited                 // Run waits for the broker to start
	unconnected             // Run does nothing: ctl.api is nil until the action calls ctl.connect
)

// commandsOf returns a tool's commands in the order of its help text, or nil for an unknown tool.
func commandsOf(tool string) []command {
	switch tool {
	case "rabbitmqctl", "rabbitmq-diagnostics":
		return slices.Concat(
			nodeCommands, clusterCommands, statusCommands, checkCommands, quorumChecks, alarmCommands, listenerCommands, hostCommands,
			queueCommands, clientCommands, streamLists(), []command{activateCommand}, userCommands, permissionCommands, vhostCommands, policyCommands, parameterCommands,
			linkCommands, limitCommands, definitionCommands, featureCommands, evalCommands,
		)
	case "rabbitmq-queues":
		return slices.Concat(replicaCommands, quorumChecks)
	case "rabbitmq-streams":
		return slices.Concat(streamLists(), []command{streamStatusCommand}, streamChangeCommands)
	case "rabbitmq-plugins":
		return pluginCommands
	case "rabbitmq-upgrade":
		return upgradeCommands
	}
	return nil
}

// chooseCommand returns the command that a command line names. If there is nothing to run, it
// prints the help or an error, and returns nil and the exit code.
func chooseCommand(tool string, args []string, out, errOut io.Writer) (*command, int) {
	words, all := append(wordsOf(args), "", ""), commandsOf(tool)
	name, helps := words[0], slices.Contains(args, "--help") || slices.Contains(args, "-h") || slices.Contains(args, "-?")
	if name == "help" {
		name, helps = words[1], true
	}
	i := slices.IndexFunc(all, func(c command) bool { return c.name == name })
	switch instead := replacementOf(name); {
	case name == "autocomplete":
		for _, c := range all {
			if strings.HasPrefix(c.name, words[1]) {
				fmt.Fprintln(out, c.name)
			}
		}
	case i >= 0 && words[0] == "help":
		all[i].printHelp(out, tool)
	case i >= 0:
		return &all[i], exit.OK
	case name == "" && helps:
		printHelp(out, tool)
	case instead != "":
		fmt.Fprintf(errOut, "Error: MirrorMQ has no command %s: %s\n", name, instead)
		return nil, exitUnavailable
	default:
		if name != "" {
			fmt.Fprintf(errOut, "\nCommand '%s' not found. \n", name)
		}
		printHelp(errOut, tool)
		return nil, exitUsage
	}
	return nil, exit.OK
}

func (c *command) checkCount(args []string) string {
	switch {
	case len(args) < c.least:
		return "not enough arguments."
	case c.most >= 0 && len(args) > c.most:
		return "too many arguments."
	case c.least > 0 && args[0] == "":
		return "the first argument is empty."
	}
	return ""
}

// printUsage prints the form of a command line.
func printUsage(w io.Writer, form string) {
	fmt.Fprint(w, "\nUsage\n\n", wrap.Hang("", usageWord().FindAllString(form, -1), len("   ")))
}

// usageWord matches a word of a usage text. A short option stays on one line with its value.
var usageWord = base.LazyRegexp(`\[[^][]{1,40}\]\S*|\S+`)

func (c *command) printUsage(w io.Writer, tool string) {
	printUsage(w, tool+" [--node <node>] [--longnames] [--quiet] "+c.name+" "+c.arguments)
}

func (c *command) printHelp(w io.Writer, tool string) {
	c.printUsage(w, tool)
	fmt.Fprint(w, "\n", wrap.Hang("The command ", strings.Fields(c.help+"."), 0))
}

func printHelp(w io.Writer, tool string) {
	printUsage(w, tool+" [--node <node>] [--timeout <timeout>] [--longnames] [--quiet] <command> [<command options>]")
	fmt.Fprint(w, "\nAvailable commands:\n\n")
	for _, c := range commandsOf(tool) {
		fmt.Fprint(w, wrap.Row("   "+c.name, strings.Fields(c.help), 32))
	}
	fmt.Fprintln(w, "\nRabbitMQ's other commands say what to do instead.")
}
