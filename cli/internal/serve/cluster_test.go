package serve

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// localBrokers is a running "mirrormq cluster" command.
type localBrokers struct {
	*clitest.Process
	amqp, http map[string]string // URLs by broker name
	pids       map[string]int
}

var brokerLine = regexp.MustCompile(`(?m)^   (b\d)   AMQP (\S+)   HTTP http://(\S+)   pid (\d+)$`)

// clusterAt runs three brokers on free ports until the test ends.
func clusterAt(t *testing.T, more ...string) *localBrokers {
	t.Helper()
	return clusterIn(t, t.TempDir(), more...)
}

// clusters limits how many clusters run at once, so that their brokers are not starved of CPU.
var clusters = make(chan struct{}, 3)

func clusterIn(t *testing.T, data string, more ...string) *localBrokers {
	t.Helper()
	if os.Getenv(clitest.URLVariable) != "" {
		t.Skip("the tests run against an external broker")
	}
	clusters <- struct{}{}
	t.Cleanup(func() { <-clusters })
	args := append([]string{
		"cluster", "--data", data, "--amqp-port", "0", "--http-port", "0", "--backbone-port", "0",
	}, more...)
	l := &localBrokers{Process: clitest.Start(t, args...), amqp: map[string]string{}, http: map[string]string{}, pids: map[string]int{}}
	text := l.Stderr.WaitFor(t, "another broker takes over")
	for _, m := range brokerLine.FindAllStringSubmatch(text, -1) {
		l.amqp[m[1]], l.http[m[1]] = m[2], "http://guest:guest@"+m[3]
		l.pids[m[1]], _ = strconv.Atoi(m[4])
		if strings.HasSuffix(m[2], "/") {
			t.Errorf("some clients read the slash at the end of %s as an empty virtual host", m[2])
		}
	}
	if len(l.pids) != 3 {
		t.Fatalf("want three brokers in: %s", text)
	}
	return l
}

// leaderOf returns the current leader of a queue.
func (l *localBrokers) leaderOf(t *testing.T, queue string) string {
	t.Helper()
	r := clitest.Run(t, "", "leader", queue, "--api", l.apis()).Want(t, exit.OK)
	return strings.TrimSpace(r.Stdout)
}

// urls and apis return the addresses of all brokers, with the named brokers first.
func (l *localBrokers) urls(names ...string) string { return inOrder(l.amqp, names) }
func (l *localBrokers) apis(names ...string) string { return inOrder(l.http, names) }

func inOrder(addresses map[string]string, first []string) string {
	var list []string
	for _, name := range append(first, "b1", "b2", "b3") {
		if !slices.Contains(list, addresses[name]) {
			list = append(list, addresses[name])
		}
	}
	return strings.Join(list, ",")
}

// others returns all brokers except the named one.
func (l *localBrokers) others(name string) (names []string) {
	for _, other := range []string{"b1", "b2", "b3"} {
		if other != name {
			names = append(names, other)
		}
	}
	return names
}

func (l *localBrokers) kill(t *testing.T, name string) {
	t.Helper()
	if err := clitest.SignalTo(l.pids[name], os.Kill); err != nil {
		t.Fatal(err)
	}
	l.Stderr.WaitFor(t, name+" has died: signal: killed")
}

func TestALocalClusterSurvivesAKilledBroker(t *testing.T) {
	t.Parallel()
	l := clusterAt(t)
	clitest.Run(t, "a\nb\n", "publish", "--declare", "q", "--url", l.urls()).Want(t, exit.OK, "2 messages published, 2 confirmed")
	leader := l.leaderOf(t, "q")
	rest := l.others(leader)
	first, second := rest[0], rest[1]
	clitest.Run(t, "", "leader", "nosuch", "--api", l.apis()).Want(t, exit.NotFound, `there is no queue "nosuch"`)
	clitest.Run(t, "", "leader", "q", "--pid", "--timeout", "2s", "--api", l.http[first]).Want(t, exit.NotFound, "led by "+leader+", which is not listed in --api")
	counted := regexp.MustCompile(`/ +q +classic +running +2 +0 `)
	for name, api := range l.http {
		if r := clitest.Run(t, "", "queues", "--api", api).Want(t, exit.OK); !counted.MatchString(r.Stdout) {
			t.Errorf("the command \"queues\" at broker %s printed %s, want a match for %v", name, r.Stdout, counted)
		}
	}

	l.kill(t, leader)
	l.Stderr.WaitFor(t, "start it again with: mirrormq serve --name "+leader)
	clitest.Run(t, "c\n", "publish", "q", "--url", l.amqp[first]).Want(t, exit.OK, "1 confirmed")
	// The dead broker's address is skipped.
	clitest.Run(t, "", "consume", "q", "--url", l.amqp[leader]+","+l.amqp[second]).WantMessages(t, "a\nb\nc\n").Want(t, exit.OK)
	r := clitest.Run(t, "", "status", "--api", l.http[second]).Want(t, exit.OK)
	for _, want := range []string{leader + `\s+DOWN`, `queues +` + first + `|` + second, "0 unclean"} {
		if !regexp.MustCompile(want).MatchString(r.Stdout) {
			t.Errorf("want %q in: %s", want, r.Stdout)
		}
	}
	// Use JSON: on a slow machine, later promotions may push the first promotion out of the table.
	r = clitest.Run(t, "", "status", "--json", "--api", l.http[second]).Want(t, exit.OK)
	if !regexp.MustCompile(`"reason": "(gone|silent)"`).MatchString(r.Stdout) {
		t.Errorf("no broker was promoted to replace %s: %s", leader, r.Stdout)
	}

	if code := l.Signal(t, os.Interrupt); code != exit.OK {
		t.Fatalf("exit code %d, want 0: %s", code, l.Stderr.WaitFor(t, ""))
	}
	for name, pid := range l.pids {
		if err := clitest.SignalTo(pid, syscall.Signal(0)); !errors.Is(err, os.ErrProcessDone) {
			t.Errorf("%s still runs after the cluster stopped: %v", name, err)
		}
	}
}

func TestAnyBrokerCanOrderALeaderTransfer(t *testing.T) {
	t.Parallel()
	l := clusterAt(t)
	for _, to := range []string{"b2", "b3"} { // One of them may already lead the group.
		clitest.Run(t, "", "transfer", "1", to, "--api", l.http["b1"]).Want(t, exit.OK, to+" leads group 1")
	}
	for name, api := range l.http {
		// Brokers learn the new leader before they learn the reason for the change.
		told := regexp.MustCompile(`(?s)1 +queues +b3.*ordered`)
		deadline := time.Now().Add(10 * time.Second)
		r := clitest.Run(t, "", "status", "--api", api).Want(t, exit.OK)
		for !told.MatchString(r.Stdout) && time.Now().Before(deadline) {
			r = clitest.Run(t, "", "status", "--api", api).Want(t, exit.OK)
		}
		if !told.MatchString(r.Stdout) {
			t.Errorf("the status at broker %s does not show the transfer to b3 with the reason \"ordered\": %s", name, r.Stdout)
		}
	}
	clitest.Run(t, "", "transfer", "1", "b9", "--api", l.http["b1"]).Want(t, exit.Refused, `no broker "b9"`)
	clitest.Run(t, "", "transfer", "9", "b1", "--api", l.http["b1"]).Want(t, exit.NotFound, "no group 9")
	if code := l.Signal(t, syscall.SIGTERM); code != exit.OK {
		t.Fatalf("exit code %d, want 0: %s", code, l.Stderr.WaitFor(t, ""))
	}
}

func TestABrokerThatDiedIsStartedAgain(t *testing.T) {
	t.Parallel()
	l := clusterAt(t, "--restart", "--", "--log-level", "info")
	l.kill(t, "b2")
	l.Stderr.WaitFor(t, "b2 runs again, pid ")
	l.Stderr.WaitForCount(t, `msg="broker is ready" name=b2`, 2)
	clitest.Run(t, "", "publish", "--declare", "q", "x", "--url", l.amqp["b2"]).Want(t, exit.OK)
	if code := l.Signal(t, os.Interrupt); code != exit.OK {
		t.Fatalf("exit code %d, want 0: %s", code, l.Stderr.WaitFor(t, ""))
	}
}

func TestAManuallyRestartedBrokerIsAdopted(t *testing.T) {
	t.Parallel()
	l := clusterAt(t)
	l.kill(t, "b2")
	advice := regexp.MustCompile(`start it again with: mirrormq (.*)`).FindStringSubmatch(l.Stderr.WaitFor(t, "start it again with: "))
	comeBack := func() *clitest.Process {
		p := clitest.Start(t, strings.Fields(advice[1])...)
		l.Stderr.WaitFor(t, fmt.Sprint("b2 runs again, pid ", p.Cmd.Process.Pid))
		return p
	}
	comeBack().Signal(t, os.Kill)
	l.Stderr.WaitForCount(t, "b2 has died", 2)
	b2 := comeBack()
	b2.Stderr.WaitFor(t, "broker is ready")
	l.kill(t, "b3")
	code := l.Signal(t, os.Interrupt)
	if text := l.Stderr.WaitFor(t, ""); code != exit.OK || strings.Contains(text, "too few") {
		t.Errorf("exit code %d, want 0 and no warning about too few brokers: %s", code, text)
	}
	if isRunning(b2.Cmd.Process) {
		t.Fatal("b2 still runs, want it stopped with the cluster")
	}
	<-b2.Ended
	if !b2.Cmd.ProcessState.Success() {
		t.Errorf("b2 ended with %v, want a clean stop", b2.Cmd.ProcessState)
	}
}

func TestAClusterStartsQuietlyAndEndsWithItsLastBroker(t *testing.T) {
	t.Parallel()
	l := clusterAt(t)
	text := l.Stderr.WaitFor(t, "")
	before, _, _ := strings.Cut(text, "\n3 brokers are ready")
	for line := range strings.Lines(before) {
		if !strings.Contains(line, "level=WARN") { // A stalled machine may cause warnings.
			t.Errorf("want only warnings before the line \"3 brokers are ready\", got: %s", line)
		}
	}
	for name := range l.pids {
		l.kill(t, name)
	}
	l.Stderr.WaitFor(t, "no broker is left")
}

func TestABrokerWithWrongFlagsIsNotStartedAgain(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "cluster", "--restart", "--brokers", "1", "--data", t.TempDir(), "--amqp-port", "0", "--http-port", "0", "--backbone-port", "0", "--", "--groups", "x")
	p.Stderr.WaitFor(t, "b1 did not start: exit status 2")
}

// The command "cluster" does not start a removed broker again, whether that broker was running or
// dead at its removal. The command starts the other brokers as usual.
func TestAClusterContinuesWithoutARemovedBroker(t *testing.T) {
	t.Parallel()
	for _, dead := range []bool{false, true} {
		t.Run(fmt.Sprint("dead: ", dead), func(t *testing.T) {
			t.Parallel()
			data := t.TempDir()
			l := clusterIn(t, data)
			if dead {
				l.kill(t, "b3")
			}
			clitest.Run(t, "", "remove", "b3", "--api", l.http["b1"]).Want(t, exit.OK)
			if !dead {
				l.Stderr.WaitFor(t, "b3 is no longer a member of its cluster")
			}
			if code := l.Signal(t, syscall.SIGTERM); code != exit.OK {
				t.Fatalf("exit code %d, want 0: %s", code, l.Stderr.WaitFor(t, ""))
			}
			if text := l.Stderr.WaitFor(t, ""); !dead && strings.Contains(text, "has died") {
				t.Errorf("the removal should not be reported as a death: %s", text)
			}
			for range 2 {
				again := clitest.Start(t, "cluster", "--data", data, "--amqp-port", "0", "--http-port", "0", "--backbone-port", "0")
				again.Stderr.WaitFor(t, "2 brokers are ready")
				if code := again.Signal(t, syscall.SIGTERM); code != exit.OK {
					t.Fatalf("exit code %d, want 0: %s", code, again.Stderr.WaitFor(t, ""))
				}
			}
		})
	}
}

func TestBrokersDoNotOutliveTheirParent(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux ends children with their parent")
	}
	l := clusterAt(t)
	_ = l.Signal(t, syscall.SIGKILL)
	deadline := time.Now().Add(20 * time.Second)
	for name, url := range l.amqp {
		_, address, _ := strings.Cut(strings.TrimSuffix(url, "/"), "@")
		for {
			c, err := net.Dial("tcp", address)
			if err != nil {
				break // The port is closed.
			}
			_ = c.SetReadDeadline(deadline)
			_, _ = c.Read(make([]byte, 1)) // Blocks until the broker exits or the connection times out.
			_ = c.Close()
			if time.Now().After(deadline) {
				t.Errorf("%s still runs, want it to exit with its parent", name)
				_ = clitest.SignalTo(l.pids[name], os.Kill)
				break
			}
		}
	}
}

// holdPort listens on a port. It also reserves the port that the command will suggest instead, so that
// neither the kernel nor another test gives that one away.
func holdPort(t *testing.T) int {
	for {
		free, err := freeport.Addresses(1)
		testsupport.Must(t, err)
		port := int(netip.MustParseAddrPort(free[0]).Port())
		if _, err := freeport.Reserve("127.0.0.1:" + strconv.Itoa(port+100)); err != nil {
			continue
		}
		held, err := net.Listen("tcp", free[0])
		testsupport.Must(t, err)
		t.Cleanup(func() { _ = held.Close() })
		return port
	}
}

func TestAClusterChecksThatItsPortsAreFree(t *testing.T) {
	t.Parallel()
	port := holdPort(t)
	data := filepath.Join(t.TempDir(), "a b")
	args := []string{"cluster", "--brokers", "1", "--data", data, "--amqp-port", strconv.Itoa(port), "--http-port", "0", "--backbone-port", "0"}
	r := clitest.Run(t, "", append(args, "--", "--log-level", "debug")...).Want(t, exit.Failure, fmt.Sprintf("mirrormq: port %d is taken", port))
	if runtime.GOOS == "linux" && !strings.Contains(r.Stderr, fmt.Sprintf("(pid %d)", os.Getpid())) {
		t.Errorf("the error does not name the process that holds the port: %s", r.Stderr)
	}
	if _, err := os.Stat(data); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("stat of the data directory returned %v, want no directory because no broker should start", err)
	}
	// The suggested command works.
	offer := regexp.MustCompile(`take other ports: mirrormq (cluster .* --data '(.*)' --amqp-port (\d+) .* -- --log-level debug)\n`).FindStringSubmatch(r.Stderr)
	if offer == nil || offer[2] != data {
		t.Fatalf("want a suggested command in: %s", r.Stderr)
	}
	p := clitest.Start(t, strings.Fields(strings.Replace(offer[1], "'"+data+"'", t.TempDir(), 1))...)
	p.Stderr.WaitFor(t, "See them in a browser")
	if !strings.Contains(p.Stderr.WaitFor(t, ""), "127.0.0.1:"+offer[3]) {
		t.Errorf("the cluster does not listen on the suggested port: %s", p.Stderr.WaitFor(t, ""))
	}
	if code := p.Signal(t, os.Interrupt); code != exit.OK {
		t.Errorf("exit code %d, want 0", code)
	}
}

func TestAClusterSaysWhyItDoesNotStart(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "cluster", "--brokers", "1", "--data", t.TempDir(), "--amqp-port", "0", "--http-port", "0", "--backbone-port", "0", "--", "--groups", "x")
	<-p.Ended
	text := p.Stderr.WaitFor(t, "b1 did not start: exit status 2")
	if !strings.Contains(text, "b1 | mirrormq: ") || !strings.Contains(text, "expected a whole number") {
		t.Errorf("want b1's error about the invalid number, got: %s", text)
	}
	if code := p.Cmd.ProcessState.ExitCode(); code != exit.Failure {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestServeAndClusterWarnOfEachOthersDataDirectories(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	for _, dir := range []string{"b1", "b2"} {
		if err := os.MkdirAll(filepath.Join(data, dir, "log", "wal"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	clitest.Start(t, "serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0").Stderr.WaitFor(t, "belongs to a cluster")
	if got := brokerBelow(filepath.Join(data, "b1")); got != "" {
		t.Errorf("brokerBelow found %s in a single broker's directory, want nothing", got)
	}
	single := t.TempDir()
	if err := os.MkdirAll(filepath.Join(single, "log", "wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	clusterIn(t, single).Stderr.WaitFor(t, "is also the data directory of a single broker")
}

func TestClusterFlags(t *testing.T) {
	t.Parallel()
	clitest.Run(t, "", "cluster", "--brokers", "0").Want(t, exit.Usage, "--brokers 0: from 1 to 9")
	clitest.Run(t, "", "cluster", "--amqp-port", "65535").Want(t, exit.Usage, "--amqp-port 65535")
	clitest.Run(t, "", "cluster", "--data", "").Want(t, exit.Usage, "--data is empty")
}

func TestASecondSignalKillsBrokersThatDoNotStop(t *testing.T) {
	out := clitest.NewWatched()
	p := newPrefixes(out)
	b := &localBroker{
		name: "b1", program: "/bin/sh", args: []string{"-c", "trap '' TERM; echo deaf; exec sleep 600"},
		http: "http://127.0.0.1:1", out: p.with("b1", 0), ended: make(chan struct{}),
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	l := &localCluster{brokers: []*localBroker{b}, fail: cancel, kill: make(chan struct{}), say: p.say}
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.run(ctx)
	}()
	out.WaitFor(t, "b1 | deaf\n")
	stop := l.killOnSignal(ctx)
	cancel(nil)
	out.WaitFor(t, "send the signal again to kill")
	if base.IsClosed(done) {
		t.Fatal("the cluster stopped, although its broker ignores the first signal")
	}
	if err := clitest.SignalTo(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-done
	stop()
	if !l.killed() || l.unclean() == nil {
		t.Errorf("killed() = %t and unclean() = %v, want true and an error", l.killed(), l.unclean())
	}
}

func TestWholeLinesGetAPrefix(t *testing.T) {
	var out bytes.Buffer
	p := newPrefixes(&out)
	a, b := p.with("b1", 0), p.with("b2", 1)
	for _, s := range []struct {
		to   io.Writer
		text string
	}{{a, "one\ntw"}, {b, "other\n\n"}, {a, "o\nthree"}, {b, "x"}} {
		if n, err := io.WriteString(s.to, s.text); n != len(s.text) || err != nil {
			t.Fatalf("Write returned %d, %v; want a complete write", n, err)
		}
	}
	a.flush()
	a.flush()
	p.say("said %d", 1)
	if got, want := out.String(), "b1 | one\nb2 | other\nb2 | \nb1 | two\nb1 | three\nsaid 1\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	out.Reset()
	if _, err := b.Write(bytes.Repeat([]byte("y"), maxHeldLine)); err != nil || out.Len() < maxHeldLine {
		t.Errorf("%d bytes were written (%v), want an overlong line to be flushed", out.Len(), err)
	}
}
