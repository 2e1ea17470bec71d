package rabbitmqctl

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
)

// callTime limits a call. RabbitMQ's slowest command sleeps for 5 seconds.
const callTime = 2 * time.Minute

func TestToolsAgreeWithRabbitMQs(t *testing.T) {
	systemtest.Suite(t)
	theirs, ours := start(t, peer.RabbitMQ(t)), start(t, launch.MirrorMQ{Binary: systemtest.Binary(t)})
	calls, differences := readCalls(t), readDifferences(t, "differences.txt")
	if peer.Major() == "4" {
		maps.Copy(differences, readDifferences(t, "differences-4.txt"))
	} else {
		calls = slices.DeleteFunc(calls, func(c call) bool { return c.only4 })
	}
	if testing.Short() {
		calls = slices.DeleteFunc(calls, func(c call) bool { return !c.short })
	} else {
		checkCoverage(t, theirs, calls)
	}
	agreed := 0
	for _, c := range calls {
		want, got := theirs.call(t, c.line), ours.call(t, c.line)
		switch parts := want.differsFrom(got); {
		case parts != differences[c.line]:
			t.Errorf("%s\ndiffers in %q, but the known differences say %q\nRabbitMQ: %v\nMirrorMQ: %v", c.line, parts, differences[c.line], want, got)
		case parts == "":
			agreed++
		}
	}
	t.Logf("%d of %d calls agree in every part", agreed, len(calls))
}

var listedCommand = regexp.MustCompile(`(?m)^   ([a-z_]+) `)

// checkCoverage checks that each command in the help of RabbitMQ's tools is called.
func checkCoverage(t *testing.T, theirs *side, calls []call) {
	called := make(map[string]bool)
	for _, c := range calls {
		called[strings.Fields(c.line)[1]] = true
	}
	for _, tool := range []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-plugins"} {
		listed := listedCommand.FindAllStringSubmatch(theirs.call(t, tool+" help").out, -1)
		if len(listed) == 0 {
			t.Errorf("%s help lists no commands, want some", tool)
		}
		for _, m := range listed {
			if !called[m[1]] {
				t.Errorf("%s lists %s, want a call of it in calls.txt", tool, m[1])
			}
		}
	}
}

// side is one of the two brokers.
type side struct {
	*launch.Broker
	values []string // pairs of a placeholder and this broker's value for it
}

func start(t *testing.T, program launch.Program) *side { return startWith(t, program, launch.Config{}) }

func startWith(t *testing.T, program launch.Program, config launch.Config) *side {
	config.Dir, config.HTTP = t.TempDir(), true
	b := systemtest.Start(t, program, config)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), callTime)
		defer cancel()
		must(t, b.Stop(ctx))
	})
	s := &side{Broker: b}
	node := fmt.Sprintf("bench%d@localhost", b.Config.AMQPPort)
	if !s.isRabbitMQ() {
		node = "b1"
		must(t, os.WriteFile(filepath.Join(b.Config.Dir, "enabled_plugins"), []byte("[rabbitmq_management]."), 0o644))
	}
	s.values = []string{"$NODE", node, "$DIR", b.Config.Dir, "$AMQP", strconv.Itoa(b.Config.AMQPPort), "$HTTP", strconv.Itoa(b.Config.HTTPPort), "$PID", strconv.Itoa(b.PID())}
	populate(t, b.URL())
	return s
}

func (s *side) isRabbitMQ() bool { return s.Program.Name() == "rabbitmq" }

// populate creates objects for the list_* commands to show. Its connection stays open.
func populate(t *testing.T, url string) {
	_, ch := systemtest.Connect(t, url)
	must(t, ch.Confirm(false))
	must(t, ch.ExchangeDeclare("events", "topic", true, false, false, false, nil))
	for name, arguments := range map[string]amqp091.Table{"orders": {"x-max-length": 9}, "safe": {"x-queue-type": "quorum"}, "watched": nil} {
		_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
		must(t, err)
	}
	must(t, ch.QueueBind("orders", "order.*", "events", false, nil))
	for _, queue := range []string{"orders", "orders", "safe"} {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: []byte("hello")})
		must(t, err)
		if !confirm.Wait() {
			t.Fatalf("a message to %s was not confirmed, want a confirm", queue)
		}
	}
	must(t, ch.Qos(7, 0, false))
	_, err := ch.Consume("watched", "watcher", false, false, false, false, nil)
	must(t, err)
}

// result is what a call printed and returned, without the details that differ between any two brokers.
type result struct {
	exit     int
	out, err string
}

func (r result) String() string {
	return fmt.Sprintf("exit %d, out %.700q, err %.400q", r.exit, r.out, r.err)
}

// differsFrom returns the parts that differ, such as "exit,out", or "". It returns "unknown" if only
// the other tool lacks the command.
func (r result) differsFrom(other result) string {
	if notFound := "' not found. "; strings.Contains(other.err, notFound) && !strings.Contains(r.err, notFound) {
		return "unknown"
	}
	var parts []string
	for i, differs := range []bool{r.exit != other.exit, r.out != other.out, r.err != other.err} {
		if differs {
			parts = append(parts, []string{"exit", "out", "err"}[i])
		}
	}
	return strings.Join(parts, ",")
}

func (s *side) call(t *testing.T, line string) result {
	ctx, cancel := context.WithTimeout(t.Context(), callTime)
	defer cancel()
	args := strings.Fields(strings.NewReplacer(s.values...).Replace(line))
	cmd := launch.RabbitMQ{}.Tool(ctx, s.Config, args[0], args[1:]...)
	if !s.isRabbitMQ() {
		cmd = exec.CommandContext(ctx, systemtest.Binary(t), args...)
		cmd.Env = append(os.Environ(), "MIRRORMQ_API=", "MIRRORMQ_DATA="+s.Config.DataDir(), "RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(s.Config.Dir, "enabled_plugins"))
	}
	var out, errOut strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.Config.Dir, &out, &errOut
	err := cmd.Run()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		t.Fatalf("%s: %s: %v", s.Program.Name(), line, err)
	}
	said, _, _ := strings.Cut(errOut.String(), "\nUsage\n") // The usage texts are not compared.
	said, _, _ = strings.Cut(said, "\n\x1b[1mUsage")
	return result{cmd.ProcessState.ExitCode(), s.normalize(out.String(), strings.HasPrefix(args[1], "list_")), s.normalize(said, false)}
}

var (
	color     = regexp.MustCompile("\x1b\\[[0-9;]*m")
	clusterID = regexp.MustCompile(`\w+-cluster-id-[\w-]+`)
	timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`)
	systemPID = regexp.MustCompile(`PID \d+`) // RabbitMQ runs in a child of the process that the test starts.
	erlangPID = regexp.MustCompile(`<\$NODE\.\d+\.\d+\.\d+>`)
)

// normalize puts placeholders in place of this broker's values. If the text is a list, normalize
// also sorts its lines, because RabbitMQ promises no order.
func (s *side) normalize(text string, isList bool) string {
	text = clusterID.ReplaceAllString(color.ReplaceAllString(text, ""), "<id>")
	for pair := range slices.Chunk(s.values, 2) {
		text = regexp.MustCompile(`(^|\b|\B/)`+regexp.QuoteMeta(strings.TrimPrefix(pair[1], "/"))+`\b`).ReplaceAllLiteralString(text, pair[0])
	}
	text = timestamp.ReplaceAllLiteralString(systemPID.ReplaceAllLiteralString(text, "PID $PID"), "<time>")
	text = strings.TrimRight(erlangPID.ReplaceAllLiteralString(text, "<pid>"), "\n")
	if !isList {
		return text
	}
	lines := strings.Split(strings.ReplaceAll(text, "\n,", "\n"), "\n") // In JSON, all items but the first begin with a comma.
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
