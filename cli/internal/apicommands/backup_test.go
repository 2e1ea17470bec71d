package apicommands

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestABackupIsMadeCheckedAndRestored(t *testing.T) {
	t.Parallel()
	from, api := clitest.StartBroker(t)
	c := clitest.Shell{URL: from}
	c.Run(t, "1\n2\n3\n", "publish", "--declare", "a").Want(t, exit.OK)
	c.Run(t, "4\n", "publish", "--declare", "b").Want(t, exit.OK)
	dir := t.TempDir()
	file := filepath.Join(dir, "saved")
	clitest.Run(t, "", "backup", file, "--api", api).Want(t, exit.OK, file+": 4 messages in 2 queues, ")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm()&0o077 != 0 {
		t.Errorf("stat of the backup: %v, %v; want a file that only its owner can access", info, err)
	}
	checked := clitest.Run(t, "", "backup", "--check", file).Want(t, exit.OK, " is intact: 4 messages in 2 queues, ", " by b1 of release ")
	for _, line := range []string{"/      a      3 ", "/      b      1 "} {
		if !strings.Contains(checked.Stdout, line) {
			t.Errorf("the output of --check lacks %q:\n%s", line, checked.Stdout)
		}
	}
	streamed := clitest.Run(t, "", "backup", "-", "--queue", "a", "--api", api).Want(t, exit.OK).Stdout
	var summary struct {
		Messages int
		Queue    string
		Queues   []struct{ Name string }
	}
	if r := clitest.Run(t, streamed, "backup", "--check", "-", "--json").Want(t, exit.OK); json.Unmarshal([]byte(r.Stdout), &summary) != nil || summary.Messages != 3 || summary.Queue != "a" || len(summary.Queues) != 1 {
		t.Errorf("the summary is %s, want only queue a with 3 messages", r.Stdout)
	}

	to, other := clitest.StartBroker(t)
	clitest.Run(t, streamed, "restore", "-", "--api", other).Want(t, exit.OK, "restored 3 messages, ", " in 1 new queue")
	clitest.Run(t, "", "restore", file, "--api", other).Want(t, exit.Refused, `queue "a" in vhost "/" has 3 messages`, "restore with --append")
	r := clitest.Run(t, "", "restore", file, "--append", "--json", "--api", other).Want(t, exit.OK)
	if !strings.Contains(r.Stdout, `"messages": 4`) {
		t.Errorf("the result is %s, want 4 messages", r.Stdout)
	}
	clitest.Shell{URL: to}.Run(t, "", "consume", "a", "--count", "6").WantMessages(t, "1\n2\n3\n1\n2\n3\n").Want(t, exit.OK)
	clitest.Shell{URL: to}.Run(t, "", "get", "b").WantMessages(t, "4\n").Want(t, exit.OK)
	clitest.Run(t, "", "policy", "set", "short", "^a$", "--max-length", "4", "--api", other).Want(t, exit.OK)
	clitest.Run(t, "", "restore", file, "--append", "--api", other).Want(t, exit.OK)
	clitest.Run(t, "", "restore", file, "--append", "--api", other).Want(t, exit.Refused,
		`queue "a" in vhost "/" has max-length 4 here, holds 3 messages, and has no room for 2 of the backup's 3 messages`, "raise that limit")
	clitest.Shell{URL: to}.Run(t, "", "consume", "a", "--count", "4").WantMessages(t, "1\n2\n3\n1\n").Want(t, exit.OK)

	saved, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, saved[:len(saved)-3], 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Run(t, "", "backup", "--check", file).Want(t, exit.Damaged, "the backup is cut off: it ends after ")
	clitest.Run(t, "", "restore", file, "--api", other).Want(t, exit.Damaged, "the backup is cut off: it ends after ")
	clitest.Run(t, "nonsense", "restore", "-", "--api", other).Want(t, exit.Damaged, "this is not a MirrorMQ backup")
	clitest.Run(t, "", "restore", filepath.Join(dir, "none"), "--api", other).Want(t, exit.NotFound)
	clitest.Run(t, "", "backup", file, "--queue", "none", "--api", other).Want(t, exit.NotFound, `there is no queue "none" in vhost "/"`)
	clitest.Run(t, "", "backup", "-", "--json", "--api", other).Want(t, exit.Usage)
}

func TestABackupWithAGapExitsWithAnErrorAndReplacesNoFile(t *testing.T) {
	t.Parallel()
	data, file := t.TempDir(), filepath.Join(t.TempDir(), "saved")
	from, api := clitest.StartBrokerIn(t, data)
	clitest.Shell{URL: from}.Run(t, "", "queue", "declare", "s", "--type", "stream").Want(t, exit.OK)
	second := strings.Repeat("second", 4000) // Damage to all of it is too much for the parity.
	for _, body := range []string{"first", second, "third"} {
		clitest.Shell{URL: from}.Run(t, "", "publish", "s", body).Want(t, exit.OK)
	}
	clitest.Run(t, "", "backup", file, "--api", api).Want(t, exit.OK)
	segments, _ := filepath.Glob(filepath.Join(data, "streams", "*", "*", "*.segment"))
	content, err := os.ReadFile(segments[0])
	testsupport.Must(t, err)
	testsupport.Must(t, os.WriteFile(segments[0], bytes.ReplaceAll(content, []byte("second"), []byte("sexond")), 0o600))

	const gap = `warning: stream "s" in vhost "/" lacks the offsets 1 to 1`
	clitest.Run(t, "", "backup", file, "--api", api).Want(t, exit.Damaged, gap, file+".with-gaps: 2 messages in 1 queue")
	clitest.Run(t, "", "backup", "--check", file).Want(t, exit.OK, " is intact: 3 messages")
	clitest.Run(t, "", "backup", "--check", file+".with-gaps").Want(t, exit.Damaged, gap)
	clitest.Run(t, "", "backup", "-", "--api", api).Want(t, exit.Damaged, gap)
	clitest.Run(t, "", "backup", file+"2", "--api", api).Want(t, exit.Damaged, gap)
	_, other := clitest.StartBroker(t)
	clitest.Run(t, "", "restore", file+"2", "--api", other).Want(t, exit.OK, gap, "restored 2 messages")
}

func TestABackupWithNewDamageAlsoLacksTheEarlierLosses(t *testing.T) {
	s := backupfile.Summary{Damaged: []backupfile.Queue{{Vhost: "/", Name: "q", Messages: 7}}}
	s.SetAside = []apitypes.SetAside{{Vhost: "/", Queue: "q", Messages: 13}}
	if got, want := missingFrom(&s), `7 damaged messages of queue "q" in vhost "/", the earlier losses that the warnings name`; got != want {
		t.Errorf("the backup lacks %s, want %s", got, want)
	}
}

// An interrupted backup creates no file, and leaves an existing file unchanged.
func TestAnInterruptedBackupLeavesNoFile(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "saved")
	clitest.Run(t, "", "backup", file, "--api", api).Want(t, exit.OK)
	saved, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	cutting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(saved[:len(saved)-10])
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}))
	defer cutting.Close()
	clitest.Run(t, "", "backup", file, "--api", cutting.URL).Want(t, exit.Connect, "the connection broke")
	silent := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(saved[:len(saved)-10])
		_ = http.NewResponseController(w).Flush()
		<-silent
	}))
	defer hanging.Close()
	defer close(silent)
	clitest.Run(t, "", "backup", file, "--timeout", "200ms", "--api", hanging.URL).Want(t, exit.Timeout, "no data was transferred for 200ms")
	left, err := os.ReadDir(dir)
	if after, _ := os.ReadFile(file); err != nil || len(left) != 1 || string(after) != string(saved) {
		t.Errorf("the directory holds %s (%v), want only the unchanged old backup", fmt.Sprint(left), err)
	}
}

// A small backup reaches its file only at the last write.
func TestABackupThatCantBeWrittenNamesTheCause(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	reader, stdout := io.Pipe()
	reader.CloseWithError(errors.New("no space left on device"))
	stderr := clitest.NewWatched()
	code := clitest.Execute(t.Context(), []string{"mirrormq", "backup", "-", "--api", api}, strings.NewReader(""), stdout, stderr)
	if got := stderr.String(); code != exit.Failure || !strings.Contains(got, "no space left") || strings.Contains(got, "connection") {
		t.Errorf("exit code %d and %q, want a failure that names the full disk and not the connection", code, got)
	}
}
