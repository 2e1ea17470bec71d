package serve

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
)

// portFlags lists the flags for the ports that every cluster needs.
var portFlags = []string{"amqp-port", "http-port", "backbone-port"}

// clusterPorts returns the addresses of n brokers, in the order of portFlags and then clusterProtocols.
// It checks that the ports are free, so that the user gets one error instead of one per broker. If a
// flag's value is 0, clusterPorts picks free ports.
func clusterPorts(c *cli.Context, n int) (addresses [][]string, err error) {
	flags := slices.Concat(portFlags, ProtocolPortFlags())
	addresses = make([][]string, len(flags))
	var taken []int
	free := map[string]int{}
	for i, flag := range flags {
		first := firstPort(c, flag, n)
		if first < 0 || first+n-1 > 65535 {
			return addresses, exit.Usagef("--%s %d: must be from 0 to %d", flag, first, 65536-n)
		}
		if first == 0 {
			if addresses[i], err = freeport.Addresses(n); err != nil {
				return addresses, exit.Errorf(exit.Failure, "", "%w", err)
			}
			continue
		}
		for k := range n {
			addresses[i] = append(addresses[i], loopback(first+k))
		}
		if in := takenOf(first, n); len(in) > 0 {
			taken = append(taken, in...)
			free[flag] = freeFrom(first, n)
		}
	}
	if len(taken) == 0 {
		return addresses, nil
	}
	return addresses, exit.Errorf(exit.Failure, "stop what listens there, or take other ports: "+clusterCommandLine(c, free), "%s", whoHas(taken))
}

// asksForMetrics reports whether the user has chosen the metrics ports, or any setting for them.
func asksForMetrics(c *cli.Context) bool {
	isForMetrics := func(arg string) bool { return strings.HasPrefix(strings.TrimLeft(arg, "-"), "prometheus") }
	hasVariable := func(flag string) bool { return os.Getenv(envName(flag)[0]) != "" }
	return c.IsSet("prometheus-port") || slices.ContainsFunc(c.Args().Slice(), isForMetrics) ||
		hasVariable("prometheus-login") || hasVariable("prometheus-per-object")
}

// prometheusAddresses returns the addresses where the brokers serve metrics for RabbitMQ's
// dashboards. An address is "-" (disabled) if it collides with an address in others, or if the user
// asked for arbitrary free ports.
func prometheusAddresses(c *cli.Context, n int, others []string) ([]string, error) {
	const aboveHTTP = 15692 - 15672
	first := c.Int("prometheus-port")
	if c.IsSet("prometheus-port") && (first < 0 || first+n-1 > 65535) {
		return nil, exit.Usagef("--prometheus-port %d: use 0 for no metrics, or a port up to %d", first, 65536-n)
	}
	if !c.IsSet("prometheus-port") && c.Int("http-port") > 0 {
		first = c.Int("http-port") + aboveHTTP
	}
	addresses := make([]string, n)
	for i := range addresses {
		addresses[i] = loopback(first + i)
		if first == 0 || first+i > 65535 || slices.Contains(others, addresses[i]) {
			addresses[i] = "-"
		}
	}
	return addresses, nil
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// takenOf checks n consecutive ports, starting at the given port, and returns the ports in use.
func takenOf(first, n int) (taken []int) {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", loopback(port))
		if err == nil {
			_ = l.Close()
		} else if errors.Is(err, syscall.EADDRINUSE) { // Other errors are left to the broker, which explains them better.
			taken = append(taken, port)
		}
	}
	return taken
}

// freeFrom returns the first port of the next run of n free ports. It searches in steps of 100, so
// that the ports are easy to remember. If it finds no such run, it returns 0. As a flag value, 0
// means any free port.
func freeFrom(first, n int) int {
	for first += 100; first+n-1 <= 65535; first += 100 {
		if len(takenOf(first, n)) == 0 {
			return first
		}
	}
	return 0
}

// clusterCommandLine returns the user's command line with the given ports substituted.
func clusterCommandLine(c *cli.Context, ports map[string]int) string {
	words := []string{ui.ProgramName(), "cluster"}
	for _, f := range c.Command.Flags {
		name := f.Names()[0]
		port, changed := ports[name]
		_, isBool := f.(*cli.BoolFlag)
		switch {
		case changed:
			words = append(words, "--"+name, strconv.Itoa(port))
		case c.IsSet(name) && isBool:
			words = append(words, "--"+name)
		case c.IsSet(name):
			words = append(words, "--"+name, ui.ShellWord(fmt.Sprint(c.Value(name))))
		}
	}
	if c.NArg() > 0 {
		words = append(words, "--", ui.ShellLine(c.Args().Slice()))
	}
	return strings.Join(words, " ")
}

// whoHas says which process listens on each port.
func whoHas(ports []int) string {
	var owners []string
	of := map[string][]string{}
	for _, port := range ports {
		owner := listener(port)
		if !slices.Contains(owners, owner) {
			owners = append(owners, owner)
		}
		of[owner] = append(of[owner], strconv.Itoa(port))
	}
	var parts []string
	for _, owner := range owners {
		part := "port " + of[owner][0] + " is taken"
		if len(of[owner]) > 1 {
			part = "ports " + strings.Join(of[owner], ", ") + " are taken"
		}
		if owner != "" {
			part += " by " + owner
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "; ")
}

// listener describes the process that listens on a port. It returns "" if /proc does not reveal
// the process to the current user.
func listener(port int) string {
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table) // Only Linux has these files.
		for line := range strings.Lines(string(text)) {
			// The fields are address, peer, state (0A is LISTEN), queues, timer, retransmissions, user,
			// timeout and inode.
			f := strings.Fields(line)
			if len(f) < 10 || f[3] != "0A" || !strings.HasSuffix(f[1], fmt.Sprintf(":%04X", port)) {
				continue
			}
			if name := processWith("socket:[" + f[9] + "]"); name != "" {
				return name
			}
			if owner, err := user.LookupId(f[7]); err == nil {
				return "a process of user " + owner.Username
			}
		}
	}
	return ""
}

// listenerOf describes the process that listens on the address in err.
func listenerOf(err error) string {
	if operation, is := errors.AsType[*net.OpError](err); is {
		if address, is := operation.Addr.(*net.TCPAddr); is {
			return cmp.Or(listener(address.Port), "another process")
		}
	}
	return "another process"
}

// processWith returns the name of the process that has the given file open. It returns "" if none of
// this user's processes has the file open.
func processWith(file string) string {
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // Fails for bad patterns only.
	for _, path := range descriptors {
		if target, err := os.Readlink(path); err != nil || target != file {
			continue
		}
		process := filepath.Dir(filepath.Dir(path))
		name, _ := os.ReadFile(filepath.Join(process, "comm"))
		command, _ := os.ReadFile(filepath.Join(process, "cmdline"))
		if strings.Contains(string(command), "rabbit") { // RabbitMQ's process is called beam.smp.
			name = []byte("RabbitMQ")
		}
		return fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(name)), filepath.Base(process))
	}
	return ""
}
