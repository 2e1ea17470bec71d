package amqpcommands

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// amqpBroker returns the URL of a broker for one test.
func amqpBroker(t *testing.T) string {
	t.Helper()
	if url := os.Getenv(clitest.URLVariable); url != "" {
		return url
	}
	url, _ := clitest.StartBroker(t)
	return url
}

func TestPublishAndConsume(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "", "publish", q, "one").Want(t, exit.OK, "1 message published, 1 confirmed")
	c.Run(t, "two\nthree\n", "publish", q).Want(t, exit.OK, "2 messages published, 2 confirmed")
	path := filepath.Join(t.TempDir(), "body")
	if err := os.WriteFile(path, []byte("four\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Run(t, "", "publish", q, "--file", path, "--quiet").Want(t, exit.OK)
	c.Run(t, "", "publish", q, "--count", "2", "--", "--five").Want(t, exit.OK)

	all := "one\ntwo\nthree\nfour\n\n--five\n--five\n"
	c.Run(t, "", "consume", q, "--requeue").WantMessages(t, all).Want(t, exit.OK, "6 messages put back")
	c.Run(t, "", "consume", q, "--count", "2", "--prefetch", "1").WantMessages(t, "one\ntwo\n").Want(t, exit.OK, "2 messages acknowledged")
	c.Run(t, "", "consume", q).WantMessages(t, all[len("one\ntwo\n"):]).Want(t, exit.OK, "4 messages acknowledged")
	c.Run(t, "", "consume", q).WantMessages(t, "").Want(t, exit.OK, "0 messages acknowledged")
}

func TestManyPublishedMessagesAreConsumedInOrder(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	const n = 5000
	c.Run(t, "", "publish", q, "--count", fmt.Sprint(n), "--size", "64", "--window", "100").Want(t, exit.OK, "5,000 messages published, 5,000 confirmed")
	r := c.Run(t, "", "consume", q, "--prefetch", "50").Want(t, exit.OK)
	lines := strings.Split(strings.TrimSuffix(r.Stdout, "\n"), "\n")
	if len(lines) != n {
		t.Fatalf("BROKEN PROMISE: consume printed %d lines, want %d", len(lines), n)
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, fmt.Sprintf("%010d", i+1)) {
			t.Fatalf("BROKEN PROMISE: line %d is %s, want message number %d", i, line, i+1)
		}
	}
	r.Want(t, exit.OK, "5,000 messages acknowledged")
}

func TestLargeBody(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "", "publish", q, "--size", "5MiB").Want(t, exit.OK)
	if r := c.Run(t, "", "consume", q, "-o", "raw").Want(t, exit.OK); len(r.Stdout) != 5<<20 {
		t.Fatalf("BROKEN PROMISE: consume printed %d bytes, want 5 MiB", len(r.Stdout))
	}
}

func TestPropertiesArriveAsGiven(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "", "publish", q, "{}", "--content-type", "application/json", "--header", "a=x,y", "--header", "n:=5",
		"--priority", "4", "--message-id", "m", "--expiration", "1h", "--correlation-id", "c", "--type", "t").Want(t, exit.OK)
	r := c.Run(t, "", "get", q, "-o", "json", "--requeue").Want(t, exit.OK, "1 message put back, 1 in the queue")
	var m messageView
	if err := json.Unmarshal([]byte(r.Stdout), &m); err != nil {
		t.Fatal(err)
	}
	delete(m.Properties, "timestamp")
	headers, _ := m.Properties["headers"].(map[string]any)
	delete(headers, "x-publish-number") // The SDK sends it to RabbitMQ.
	got, _ := json.Marshal(m.Properties)
	const want = `{"content_type":"application/json","correlation_id":"c","delivery_mode":2,"expiration":"3600000",` +
		`"headers":{"a":"x,y","n":5},"message_id":"m","priority":4,"type":"t"}`
	if string(got) != want || m.RoutingKey != q || m.Redelivered || *m.Remaining != 0 {
		t.Errorf("properties = %s\nwant %s\nand the queue's name as routing key, no redelivery and 0 remaining messages in %s", got, want, r.Stdout)
	}
	r = c.Run(t, "", "get", q, "-o", "json").Want(t, exit.OK)
	if !strings.Contains(r.Stdout, `"redelivered":true`) {
		t.Errorf("want a message marked redelivered, got %s", r.Stdout)
	}
	c.Run(t, "", "get", q).Want(t, exit.Empty, "holds no message")
}

func TestPublishWarnsOfUnroutableMessagesWhileRunning(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	r, w := io.Pipe()
	said, done := clitest.NewWatched(), make(chan int)
	go func() {
		done <- clitest.Execute(t.Context(), []string{"mirrormq", "publish", "nosuch", "--url", url}, r, io.Discard, said)
	}()
	go func() {
		for range time.Tick(10 * time.Millisecond) { // The loop ends when the pipe is closed.
			if _, err := io.WriteString(w, "x\n"); err != nil {
				return
			}
		}
	}()
	said.WaitFor(t, "messages come back unroutable; declare the queue: mirrormq queue declare nosuch")
	_ = w.Close()
	if code := <-done; code != exit.Undelivered {
		t.Errorf("exit code %d, want 5", code)
	}
}

func TestUnroutableMessagesAreAnError(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	name := clitest.UniqueName(t)
	c.Run(t, "", "publish", name, "x").Want(t, exit.Undelivered, "0 confirmed, 1 returned", "came back unroutable (312 NO_ROUTE)", "mirrormq queue declare "+name)
	c.Run(t, "", "publish", name, "x", "--confirm=false").Want(t, exit.Undelivered, "came back unroutable")
	c.Run(t, "", "publish", name, "x", "--mandatory=false").Want(t, exit.OK)
	c.Run(t, "", "publish", "--exchange", name, "x").Want(t, exit.NotFound, "no exchange '"+name+"'", "0 of 1 message confirmed", "exchange declare "+name)
	c.Run(t, "", "publish", "--exchange", "amq.topic", "-k", "a b", "x").Want(t, exit.Undelivered, "mirrormq bind amq.topic QUEUE --routing-key 'a b'")
}

func TestUnsendableMessagesAreUsageErrors(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	for _, flags := range [][]string{{"--expiration", "-5s"}, {"--type", strings.Repeat("x", 256)}, {"--timeout", "-1s"}} {
		c.Run(t, "", append([]string{"publish", q, "x"}, flags...)...).Want(t, exit.Usage)
	}
	c.Run(t, "", "consume", q, "--timeout", "-1s").Want(t, exit.Usage)
}

func TestNoAckRespectsTheCountFlag(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "1\n2\n3\n", "publish", q).Want(t, exit.OK)
	c.Run(t, "", "consume", q, "--no-ack", "--count", "1").WantMessages(t, "1\n").Want(t, exit.OK)
	c.Run(t, "", "consume", q, "--no-ack").WantMessages(t, "2\n3\n").Want(t, exit.OK, "2 messages acknowledged")
}

func TestTopologyCommands(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q, e, e2 := c.Queue(t), clitest.UniqueName(t)+"-e", clitest.UniqueName(t)+"-e2"
	c.Run(t, "", "exchange", "declare", e, "--type", "topic").Want(t, exit.OK)
	c.Run(t, "", "exchange", "declare", e2, "--type", "headers", "--internal").Want(t, exit.OK)
	c.Run(t, "", "exchange", "declare", e, "--passive").Want(t, exit.OK)
	c.Run(t, "", "exchange", "declare", e, "--type", "fanout").Want(t, exit.Refused, "inequivalent arg 'type'", "hint: it exists with other properties")
	c.Run(t, "", "queue", "declare", q, "--transient").Want(t, exit.Refused, "inequivalent arg 'durable'")
	c.Run(t, "", "queue", "declare", q+"-missing", "--passive").Want(t, exit.NotFound, "no queue")

	c.Run(t, "", "bind", e, q, "-k", "a.*").Want(t, exit.OK, "bound to exchange")
	c.Run(t, "", "publish", "--exchange", e, "-k", "a.b", "by topic").Want(t, exit.OK)
	c.Run(t, "", "unbind", e, q, "-k", "a.*").Want(t, exit.OK, "unbound from exchange")
	c.Run(t, "", "publish", "--exchange", e, "-k", "a.b", "x").Want(t, exit.Undelivered)

	c.Run(t, "", "bind", e, e2, "-k", "#", "--to-exchange").Want(t, exit.OK)
	c.Run(t, "", "bind", e2, q, "--arg", "x-match=all", "--arg", "n:=5").Want(t, exit.OK)
	c.Run(t, "", "publish", "--exchange", e, "--header", "n:=5", "by header").Want(t, exit.OK)
	c.Run(t, "", "publish", "--exchange", e, "--header", "n:=6", "x").Want(t, exit.Undelivered)
	c.Run(t, "", "consume", q, "--requeue").WantMessages(t, "by topic\nby header\n").Want(t, exit.OK)

	c.Run(t, "", "queue", "delete", q, "--if-empty").Want(t, exit.Refused, "not empty")
	c.Run(t, "", "exchange", "delete", e, "--if-unused").Want(t, exit.Refused, "in use")
	c.Run(t, "", "purge", q).Want(t, exit.OK, "2 messages dropped")
	c.Run(t, "", "purge", q+"-missing").Want(t, exit.NotFound)
	c.Run(t, "", "queue", "delete", q, "--if-empty", "--if-unused").Want(t, exit.OK, "deleted, with 0 messages")
	c.Run(t, "", "queue", "delete", q).Want(t, exit.NotFound)
	c.Run(t, "", "queue", "delete", q, "--if-exists").Want(t, exit.OK, "nothing to delete")
	c.Run(t, "", "exchange", "delete", e).Want(t, exit.OK)
	c.Run(t, "", "exchange", "delete", e2).Want(t, exit.OK)
	c.Run(t, "", "exchange", "delete", e2).Want(t, exit.NotFound, "no exchange")
	if r := c.Run(t, "", "queue", "declare", "").Want(t, exit.OK); !strings.HasPrefix(r.Stdout, "amq.gen-") {
		t.Errorf("the generated name is %q, want the prefix amq.gen-", r.Stdout)
	} else {
		c.Run(t, "", "queue", "delete", strings.TrimSpace(r.Stdout)).Want(t, exit.OK)
	}
}

func TestAnInterruptedFollowAcksPrintedMessages(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	p := clitest.Start(t, "consume", q, "--follow", "--url", c.URL)
	c.Run(t, "", "publish", q, "first").Want(t, exit.OK)
	p.Stdout.WaitFor(t, "first\n")
	c.Run(t, "", "publish", q, "second").Want(t, exit.OK)
	p.Stdout.WaitFor(t, "second\n")
	if code := p.Signal(t, os.Interrupt); code != exit.OK {
		t.Fatalf("exit code %d, want 0: %s", code, p.Stderr.WaitFor(t, ""))
	}
	p.Stderr.WaitFor(t, "2 messages acknowledged")
	c.Run(t, "", "get", q).Want(t, exit.Empty)
}

func TestAnInterruptedPublisherReportsItsConfirmCount(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	p := clitest.Start(t, "publish", q, "--url", c.URL)
	if _, err := io.WriteString(p.Stdin, "a\nb\n"); err != nil {
		t.Fatal(err)
	}
	// Each line is published as soon as it is read, not when the input ends.
	c.Run(t, "", "consume", q, "--count", "2", "--timeout", "30s").WantMessages(t, "a\nb\n").Want(t, exit.OK)
	if code := p.Signal(t, os.Interrupt); code != exit.Interrupted {
		t.Fatalf("exit code %d, want 130", code)
	}
	p.Stderr.WaitFor(t, "interrupted; 2 of 2 messages confirmed")
}

func TestConsumeStopsAtItsTimeout(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "", "publish", q, "x").Want(t, exit.OK)
	c.Run(t, "", "consume", q, "--count", "2", "--timeout", "2s").Want(t, exit.Timeout, "no message for 2s; 1 message received").WantOut(t, "x\n")
	c.Run(t, "", "get", q).Want(t, exit.Empty) // The printed messages were acknowledged despite the timeout.
	c.Run(t, "", "consume", q+"-missing").Want(t, exit.NotFound, "no queue '"+q+"-missing'")
}

func TestBrokerRefusalsGetExitCodes(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	wrong := strings.Replace(c.URL, "guest:guest@", "guest:wrong@", 1)
	clitest.Run(t, "", "get", "q", "--url", wrong).Want(t, exit.Refused, `refused the login of user "guest"`, "hint: check user and password")
	clitest.Run(t, "", "get", "q", "--url", strings.TrimSuffix(c.URL, "/")+"/nowhere").Want(t, exit.Refused, `refused vhost "nowhere"`)
	// An unreachable broker is skipped.
	clitest.Run(t, "", "get", "missing", "--url", "amqp://127.0.0.1:1,"+c.URL).Want(t, exit.NotFound)
}

func TestAChannelLimitIsARefusal(t *testing.T) {
	t.Parallel()
	amqpURL, apiURL := clitest.StartBroker(t)
	c := clitest.Shell{URL: amqpURL}
	c.Run(t, "", "queue", "declare", "q").Want(t, exit.OK)
	a, err := api.New(apiURL)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := a.DoRaw(t.Context(), http.MethodPut, "user-limits/guest/max-channels", strings.NewReader(`{"value":0}`), nil); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"publish q x", "publish --declare q x", "consume q"} {
		c.Run(t, "", strings.Fields(line)...).Want(t, exit.Refused, "number of channels", "raise the limit")
	}
}
