package serve

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

// awaitReady waits until every broker is ready. It returns false if ctx ends first, or if a member
// exits and won't be restarted.
func (l *localCluster) awaitReady(ctx context.Context) bool {
	for _, b := range l.brokers {
		for b.isMember() && !b.ready(ctx) {
			if base.Sleep(ctx, readyPoll) != nil || (base.IsClosed(b.ended) && b.isMember()) {
				return false
			}
		}
	}
	return true
}

func (b *localBroker) ready(ctx context.Context) bool {
	a, err := api.New(b.http)
	if err != nil {
		return false
	}
	defer a.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return a.Probe(ctx, "/readyz") == nil
}

// welcome prints the brokers' addresses and suggests commands to try.
func (l *localCluster) welcome() {
	if n := len(l.members()); n == 1 {
		l.say("\n1 broker is ready; Ctrl-C stops it.\n")
	} else {
		l.say("\n%d brokers are ready; Ctrl-C stops them.\n", n)
	}
	for _, b := range l.members() {
		l.say("   %s   AMQP %s   HTTP %s   pid %d", b.name, b.amqp, anonymous(b.http), b.pid.Load())
	}
	l.welcomeProtocols()
	l.say("\nSee them in a browser, as user guest with password guest: %s", anonymous(l.members()[0].http))
	me := ui.ProgramName()
	l.say("\nTry in another terminal:\n")
	if err := l.writeEnvironment(); err != nil {
		l.say("   export %s", l.environment()[0]) // The commands find the HTTP APIs from this variable.
	} else {
		l.say("   . %s   # tells the commands where the brokers are", ui.ShellWord(l.environmentPath()))
	}
	l.say("   %s publish --declare hello 'first message'", me)
	l.say("   %s consume hello", me)
	l.say("   %s status --watch", me)
	if len(l.members()) > 2 {
		l.say("   kill -9 $(%s leader hello --pid)   # another broker takes over", me)
	}
	l.say("\nOr give any command one of the addresses: %s status --url %s", me, strings.TrimPrefix(anonymous(l.members()[0].http), "http://"))
	l.say("")
}

// environment returns the variables that point mirrormq's commands at the brokers. The variables list
// all brokers, so that the commands work while one broker is down. MIRRORMQ_API is there for
// rabbitmqctl, and for a broker that has closed its AMQP port.
func (l *localCluster) environment() []string {
	var urls, apis []string
	for _, b := range l.members() {
		urls = append(urls, anonymous(b.amqp))
		apis = append(apis, anonymous(b.http))
	}
	return []string{"MIRRORMQ_URL=" + strings.Join(urls, ","), "MIRRORMQ_API=" + strings.Join(apis, ",")}
}

// environmentPath returns the path of the file for the shell to source. The path always contains a
// slash; otherwise the shell would search PATH.
func (l *localCluster) environmentPath() string {
	if path := filepath.Join(l.data, "env"); strings.Contains(path, "/") {
		return path
	}
	return "./env"
}

func (l *localCluster) writeEnvironment() error {
	text := ""
	for _, variable := range l.environment() {
		text += "export " + variable + "\n"
	}
	return os.WriteFile(l.environmentPath(), []byte(text), 0o644)
}

// anonymous removes the credentials of the user "guest" from a URL. All commands log in as that
// user by default.
func anonymous(url string) string { return strings.Replace(url, "guest:guest@", "", 1) }
