package hosts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
)

// Network is a set of hosts on one Ethernet: a bridge, and a namespace for each host.
type Network struct {
	hosts []*host
	lost  map[direction]string // the nftables expression that selects the lost packets
}

// direction is one direction of a link, given by the hosts' indexes.
type direction struct{ from, to int }

type host struct {
	name, address string
	namespace     *os.File
}

// NewNetwork creates n hosts. REQUIRES: this process runs in private namespaces (see enclose).
func NewNetwork(n int) (*Network, error) {
	network := &Network{lost: make(map[direction]string)}
	if err := run("ip link add hosts type bridge", "ip link set hosts up"); err != nil {
		return nil, err
	}
	for i := range n {
		h := &host{name: fmt.Sprintf("h%d", i+1), address: fmt.Sprintf("10.0.0.%d", i+1)}
		network.hosts = append(network.hosts, h)
		err := run(
			"ip netns add "+h.name,
			fmt.Sprintf("ip link add to-%s type veth peer name eth0 netns %s", h.name, h.name),
			fmt.Sprintf("ip link set to-%s master hosts up", h.name),
			fmt.Sprintf("ip -n %s address add %s/24 dev eth0", h.name, h.address),
			fmt.Sprintf("ip -n %s link set eth0 up", h.name),
			fmt.Sprintf("ip -n %s link set lo up", h.name),
			fmt.Sprintf("ip netns exec %s nft add table ip cuts", h.name),
			fmt.Sprintf("ip netns exec %s nft add chain ip cuts in { type filter hook input priority 0 ; }", h.name),
		)
		if err == nil {
			h.namespace, err = os.Open("/run/netns/" + h.name)
		}
		if err != nil {
			return nil, errors.Join(err, network.Close())
		}
	}
	return network, nil
}

// Close removes the hosts. No process may still run on them.
func (n *Network) Close() error {
	errs := []error{run("ip link delete hosts")}
	for _, h := range n.hosts {
		if h.namespace != nil {
			h.namespace.Close()
		}
		// Delete the link explicitly: the kernel frees a namespace lazily, and the link's name would stay
		// taken until then.
		errs = append(errs, run("ip link delete to-"+h.name), run("ip netns delete "+h.name))
	}
	return errors.Join(errs...)
}

// Hosts returns the hosts for a cluster's brokers.
func (n *Network) Hosts() (hosts []testcluster.Host) {
	for _, h := range n.hosts {
		hosts = append(hosts, testcluster.Host{Address: h.address, Enter: []string{"ip", "netns", "exec", h.name}, Dial: h.dial})
	}
	return hosts
}

// Lose drops a percentage of the packets from one host to another. A percentage of 100 cuts that
// direction, and 0 restores it.
func (n *Network) Lose(percent, from, to int) error {
	if percent == 0 {
		return n.drop("", from, to)
	}
	return n.drop(fmt.Sprintf("numgen random mod 100 <= %d", percent-1), from, to)
}

// LoseLarge drops the packets from one host to another that exceed an MTU, and sends no ICMP error.
func (n *Network) LoseLarge(mtu, from, to int) error {
	return n.drop(fmt.Sprintf("meta length > %d", mtu), from, to)
}

// drop replaces the expression that selects the lost packets of one direction. With "", none is lost.
func (n *Network) drop(selection string, from, to int) error {
	n.lost[direction{from, to}] = selection
	h := n.hosts[to]
	rules := []string{fmt.Sprintf("ip netns exec %s nft flush chain ip cuts in", h.name)}
	for d, selection := range n.lost {
		if d.to == to && selection != "" {
			rules = append(rules, fmt.Sprintf("ip netns exec %s nft add rule ip cuts in ip saddr %s %s drop",
				h.name, n.hosts[d.from].address, selection))
		}
	}
	return run(rules...)
}

// Throttle limits the rate at which a host sends, with a queue of 200 ms.
func (n *Network) Throttle(host, kilobits int) error {
	return run(fmt.Sprintf("tc -n %s qdisc replace dev eth0 root tbf rate %dkbit burst 16kb latency 200ms", n.hosts[host].name, kilobits))
}

// Cut cuts the link between two hosts.
func (n *Network) Cut(a, b int) error { return errors.Join(n.Lose(100, a, b), n.Lose(100, b, a)) }

// Heal restores the link between two hosts.
func (n *Network) Heal(a, b int) error { return errors.Join(n.Lose(0, a, b), n.Lose(0, b, a)) }

// Disconnect closes the TCP connections between two hosts at both ends, as their timeouts would.
func (n *Network) Disconnect(a, b int) error {
	return run(
		fmt.Sprintf("ip netns exec %s ss --tcp --kill dst %s", n.hosts[a].name, n.hosts[b].address),
		fmt.Sprintf("ip netns exec %s ss --tcp --kill dst %s", n.hosts[b].name, n.hosts[a].address),
	)
}

// dial connects from the host. It switches the thread to the host's namespace for the call, because a
// socket stays in the namespace of the thread that created it.
func (h *host) dial(ctx context.Context, protocol, address string) (net.Conn, error) {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	defer home.Close()
	if err := unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	connection, err := new(net.Dialer).DialContext(ctx, protocol, address)
	if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
		return nil, errors.Join(err, back) // The thread stays locked, so Go ends it when the goroutine exits.
	}
	runtime.UnlockOSThread()
	return connection, err
}

func run(commands ...string) error {
	for _, command := range commands {
		words := strings.Fields(command)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
	}
	return nil
}

// missing returns a prerequisite of NewNetwork that this process lacks, or "".
func missing() string {
	if os.Getuid() != 0 {
		return "root"
	}
	for _, tool := range []string{"ip", "nft", "ss", "tc"} {
		if _, err := exec.LookPath(tool); err != nil {
			return tool
		}
	}
	return ""
}

// enclosedBy is the environment variable that marks a process started by enclose.
const enclosedBy = "MIRRORMQ_ENCLOSED"

// enclose reruns this program with extra environment variables in private namespaces, and returns its exit
// status. The namespaces vanish when the child exits.
func enclose(variables ...string) int {
	command := exec.Command("/proc/self/exe", os.Args[1:]...)
	command.Env = append(append(os.Environ(), enclosedBy+"=yes"), variables...)
	command.Stdin, command.Stdout, command.Stderr = os.Stdin, os.Stdout, os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	err := command.Run()
	if _, ended := errors.AsType[*exec.ExitError](err); err != nil && !ended {
		fmt.Fprintln(os.Stderr, "hosts:", err)
		return 1
	}
	return command.ProcessState.ExitCode()
}

// prepare gives `ip netns` a private directory for the names of namespaces. REQUIRES: this process
// runs in private namespaces (see enclose).
func prepare() error {
	return errors.Join(syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""), run("ip link set lo up"))
}
