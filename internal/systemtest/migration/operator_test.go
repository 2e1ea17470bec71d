package migration

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// operator types `mirrormq migrate`, and watches the migration.
type operator struct {
	*application
	gate *gate
	// options are added to the command that starts the migration.
	options     []string
	began       time.Time
	interrupted int // how often the command has been interrupted
}

func newOperator(t *testing.T, old, cluster *site) *operator {
	o := &operator{application: &application{t: t, sites: []*site{old, cluster}}, gate: startGate(t, old, cluster), began: time.Now()}
	t.Cleanup(func() {
		if t.Failed() {
			m, err := o.gate.status(context.Background()) // The test's context has ended.
			t.Logf("the last status is %+v (error: %v)", m, err)
		}
	})
	return o
}

func (o *operator) note(format string, args ...any) {
	o.t.Helper()
	o.t.Logf("%5.1f s: %s", time.Since(o.began).Seconds(), fmt.Sprintf(format, args...))
}

// from returns the flags that name the old broker, followed by more.
func (o *operator) from(user *url.Userinfo, more ...string) []string {
	uri := strings.TrimSuffix(strings.ReplaceAll(strings.Join(o.sites[oldSide].urls(user, ""), ","), "/,", ","), "/")
	return slices.Concat([]string{"--from", uri, "--from-api", o.gate.url}, o.options, more)
}

// command is a process of `mirrormq migrate`.
type command struct {
	t     *testing.T
	cmd   *exec.Cmd
	dir   string // holds the files stdout and stderr
	ended chan struct{}
}

// begin starts the command against the new cluster.
func (o *operator) begin(args ...string) *command {
	o.t.Helper()
	to := strings.ReplaceAll(strings.Join(o.gate.cluster, ","), "//", "//"+guest.String()+"@")
	c := &command{t: o.t, dir: o.t.TempDir(), ended: make(chan struct{})}
	c.cmd = exec.CommandContext(o.t.Context(), systemtest.Binary(o.t), append([]string{"migrate", "--to", to}, args...)...)
	stdout, err := os.Create(filepath.Join(c.dir, "stdout"))
	must(o.t, err)
	defer stdout.Close()
	stderr, err := os.Create(filepath.Join(c.dir, "stderr"))
	must(o.t, err)
	defer stderr.Close()
	c.cmd.Stdout, c.cmd.Stderr = stdout, stderr
	must(o.t, c.cmd.Start())
	go func() {
		defer close(c.ended)
		_ = c.cmd.Wait() // The method wait returns the exit code.
	}()
	o.t.Cleanup(func() { <-c.ended })
	return c
}

// read returns the command's stdout or stderr so far, and checks that it holds no password.
func (c *command) read(stream string) string {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, stream))
	must(c.t, err)
	if strings.Contains(string(text), "secret-of-") {
		c.t.Errorf("the command printed a password:\n%s", text)
	}
	return string(text)
}

func (c *command) output() string { return c.read("stdout") + c.read("stderr") }

// wait returns the command's exit code.
func (c *command) wait() int {
	c.t.Helper()
	select {
	case <-c.ended:
	case <-time.After(patience):
		c.t.Fatalf("%v has not ended after %v:\n%s", c.cmd.Args[4:], patience, c.output())
	}
	return c.cmd.ProcessState.ExitCode()
}

// succeed waits for the exit code 0, and returns stdout.
func (c *command) succeed() string {
	c.t.Helper()
	if code, output := c.wait(), c.output(); code != 0 {
		c.t.Fatalf("%v exited with %d, want 0:\n%s", c.cmd.Args[4:], code, output)
	}
	return c.read("stdout")
}

// awaitOutput waits until the command has printed something.
func (c *command) awaitOutput() *command {
	c.t.Helper()
	wait.For(c.t, fmt.Sprint("the output of ", c.cmd.Args[4:]), func() bool { return c.output() != "" })
	return c
}

// interrupt ends a command, with Ctrl-C and SIGKILL in turn.
func (o *operator) interrupt(c *command) {
	o.t.Helper()
	o.interrupted++
	_ = c.cmd.Process.Signal([]os.Signal{os.Kill, os.Interrupt}[o.interrupted%2]) // The command may have ended.
	if code, output := c.wait(), c.output(); code == 1 || code == 2 {
		o.t.Errorf("the interrupted command exited with %d, want no failure:\n%s", code, output)
	}
}

// beginAndHold starts a command, and returns once the gate holds a request of the step.
func (o *operator) beginAndHold(step string, args ...string) *command {
	o.t.Helper()
	caught := o.gate.closeIn(step)
	c := o.begin(args...)
	select {
	case <-caught:
	case <-time.After(patience):
		o.t.Fatalf("the step %s has sent no request to the old broker after %v:\n%s", step, patience, c.output())
	}
	o.note("step %s", step)
	return c
}

// await waits until the migration's status meets a condition.
func (o *operator) await(condition string, is func(apitypes.Migration) bool) (m apitypes.Migration) {
	o.t.Helper()
	wait.Within(o.t, patience, condition, func() (err error) {
		if m, err = o.gate.status(o.t.Context()); err == nil && !is(m) {
			err = fmt.Errorf("the status is %+v", m)
		}
		return err
	})
	o.note("%s", condition)
	return m
}

func (o *operator) awaitStep(step string) {
	o.t.Helper()
	o.await("step "+step, func(m apitypes.Migration) bool { return m.Step == step })
}

// finish finishes the migration, and then checks every message on the side that stays.
func (o *operator) finish(stays side, args ...string) {
	o.t.Helper()
	o.note("the command says:\n%s", o.begin(args...).succeed())
	var told apitypes.Migration
	must(o.t, json.Unmarshal([]byte(o.begin("--json").succeed()), &told))
	if told.Step != apitypes.StepDone {
		o.t.Fatalf("after %v the step is %s, want done", args, told.Step)
	}
	o.judge(stays, func(q *queue) int {
		i := slices.IndexFunc(told.Queues, func(m apitypes.MigrationQueue) bool { return m.Vhost == q.vhost && m.Name == q.name })
		if i < 0 {
			return 0
		}
		return int(told.Queues[i].Twice)
	})
}

// kill kills the old broker, or the broker that runs the migration, and starts that broker again.
// With takeover, another broker must first get the migration.
func (o *operator) kill(victim side, takeover bool) {
	o.t.Helper()
	s, i, node := o.sites[victim], 0, ""
	if victim == newSide {
		node = o.await("a broker runs the migration", func(m apitypes.Migration) bool { return m.Node != "" }).Node
		_, err := fmt.Sscanf(node, "b%d", &i)
		must(o.t, err)
		i--
	}
	s.brokers[i].Kill()
	o.note("%v %s is killed", victim, node)
	if victim == newSide && takeover {
		o.await("another broker has the migration", func(m apitypes.Migration) bool { return m.Node != "" && m.Node != node })
	}
	s.restart(i)
	o.note("%v %s runs again", victim, node)
	for _, q := range o.queues() {
		q.doubt(victim)
	}
}
