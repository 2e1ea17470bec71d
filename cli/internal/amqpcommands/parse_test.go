package amqpcommands

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// bodiesOf returns the bodies that the publish command would send with the given arguments.
func bodiesOf(t *testing.T, stdin string, args ...string) (texts []string, total int64, err error) {
	t.Helper()
	command := PublishCommand()
	command.Action = func(c *cli.Context) error {
		b, n, err := newBodies(c, c.Args().Slice()[1:])
		if err != nil {
			return err
		}
		defer b.close()
		total = n
		for {
			body, err := b.nextBody(context.Background())
			if err == io.EOF {
				return nil
			}
			if err != nil {
				return err
			}
			texts = append(texts, string(body))
		}
	}
	app := &cli.App{Commands: []*cli.Command{command}, Reader: strings.NewReader(stdin), ErrWriter: io.Discard}
	err = cmdline.Run(t.Context(), app, append([]string{"mirrormq", "publish", "q"}, args...))
	return texts, total, err
}

func TestBodies(t *testing.T) {
	for _, c := range []struct {
		stdin, args string
		want        []string
		total       int64
	}{
		{"", "one", []string{"one"}, 1},
		{"", "one --count 3", []string{"one", "one", "one"}, 3},
		{"a\nb\n\nc", "", []string{"a", "b", "", "c"}, 0},
		{"\n", "", []string{""}, 0},
		{"\ufeffä\r\n \r\n\ufeffb\r\n\r\n \r\n", "", []string{"ä", " ", "b"}, 0},
		{"\xff\xfe\xe4\x00\r\x00\n\x00b\x00", "", []string{"ä", "b"}, 0},
		{"a\x00\r\x00\n\x00b\x00\n\x00", "", []string{"a", "b"}, 0},
		{"\ufeffwhole\r\n", "--file -", []string{"\ufeffwhole\r\n"}, 1},
		{"a" + strings.Repeat("\n", maxHeldBlanks+3), "", append([]string{"a"}, make([]string, maxHeldBlanks+1)...), 0},
		{"a\nb\nc\n", "--count 2", []string{"a", "b"}, 0},
		{"", "", nil, 0},
		{"whole\nfile\n", "--file -", []string{"whole\nfile\n"}, 1},
		{"", "--size 3 --count 2", []string{" th", " th"}, 2},
		{"", "--size 15 --count 2", []string{"0000000001quick"[:10] + "quick", "0000000002quick"}, 2},
		{"", "--size 0", []string{""}, 1},
	} {
		got, total, err := bodiesOf(t, c.stdin, strings.Fields(c.args)...)
		if c.args == "--size 15 --count 2" { // A number, followed by filler text.
			for i := range got {
				if len(got[i]) != 15 || !strings.HasPrefix(got[i], fmt.Sprintf("%010d", i+1)) {
					t.Errorf("the generated body is %q, want 15 bytes that begin with its number", got[i])
				}
			}
			continue
		}
		if err != nil || !reflect.DeepEqual(got, c.want) || total != c.total {
			t.Errorf("stdin %q, arguments %s: got the bodies %q, total %d, error %v; want %q and total %d", c.stdin, c.args, got, total, err, c.want, c.total)
		}
	}
	if _, _, err := bodiesOf(t, "", "--file", t.TempDir()+"/missing"); exit.Classify(err).Code != exit.NotFound {
		t.Errorf("a missing file: got %v, want a not-found error", err)
	}
}

func TestSuspiciousBodiesCauseAWarning(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	for stdin, want := range map[string]string{
		"a\nZo\xeb\nZo\xeb\n": "message 2 is not UTF-8 text, and was published as it is",
		"a\rb\rc\r":           "message 1 has carriage returns in it",
	} {
		clitest.Run(t, stdin, "publish", "--declare", "q", "--quiet", "--url", url).Want(t, exit.OK, want)
	}
	clitest.Run(t, "\ufeff{}", "publish", "q", "--file", "-", "--url", url).Want(t, exit.OK, "begins with a byte-order mark")
	if r := clitest.Run(t, "\ufeffZoë\r\n", "publish", "q", "--quiet", "--url", url).Want(t, exit.OK); r.Stderr != "" {
		t.Errorf("want no warning for valid UTF-8, got %s", r.Stderr)
	}
}

func TestReadingLinesStopsOnCancel(t *testing.T) {
	r, w := io.Pipe()
	b := &bodies{left: 10}
	b.readLines(r)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := b.nextBody(ctx); err != context.Canceled {
		t.Fatalf("next returned %v, want context.Canceled", err)
	}
	b.close()
	_ = w.Close() // Ends the reader's goroutine. TestMain checks for leaks.
}
