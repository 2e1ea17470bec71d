package serve

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// clusterProtocols lists the listeners beside AMQP that a local cluster opens.
var clusterProtocols = protocolconf.ListenersWhere(func(l protocolconf.Listener) bool { return l.Local.Port != 0 })

// examplesFile lies in a local cluster's directory, and has a command to try for each of clusterProtocols.
const examplesFile = "clients.txt"

func portFlagOf(l protocolconf.Listener) string { return l.Flag + "-port" }

// ProtocolPortFlags returns the names of the cluster's flags for the ports of the protocols beside AMQP.
func ProtocolPortFlags() (names []string) {
	for _, p := range clusterProtocols {
		names = append(names, portFlagOf(p))
	}
	return names
}

func protocolPortFlags() (flags []cli.Flag) {
	for _, p := range clusterProtocols {
		flags = append(flags, &cli.IntFlag{
			Name: portFlagOf(p), Value: p.Local.Port, Usage: "first `PORT` for " + p.Local.Title + "; 0 picks free ports",
			DefaultText: fmt.Sprintf("%d, or free ports", p.Local.Port),
		})
	}
	return flags
}

// firstPort returns the value of a flag for ports. A script that moves the usual ports may run several
// clusters, so the other protocols then take free ports. So they do beside a program such as mosquitto.
func firstPort(c *cli.Context, flag string, n int) int {
	if !c.IsSet(flag) && !slices.Contains(portFlags, flag) && (slices.ContainsFunc(portFlags, c.IsSet) || len(takenOf(c.Int(flag), n)) > 0) {
		return 0
	}
	return c.Int(flag)
}

// welcomeProtocols prints the addresses of the protocols beside AMQP. A command to try for each goes into a file,
// because these commands would fill the screen.
func (l *localCluster) welcomeProtocols() {
	l.say("")
	examples := ""
	for i, p := range clusterProtocols {
		addresses := ""
		for _, b := range l.members() {
			addresses += " " + b.protocols[i]
		}
		l.say("%s is at%s", p.Local.Title, addresses)
		examples += fmt.Sprintf("# %s\n%s\n\n", p.Local.Title, fmt.Sprintf(p.Local.Try, l.members()[0].protocols[i]))
	}
	path := filepath.Join(l.data, examplesFile)
	if err := os.WriteFile(path, []byte(examples), 0o644); err != nil {
		l.say("\n%s", examples)
		return
	}
	l.say("For a line to try with each: cat %s", ui.ShellWord(path))
}
