package command

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestABackupIsMadeCheckedAndRestored(t *testing.T) {
	from, api := startBroker(t)
	c := shell{from}
	c.run(t, "1\n2\n3\n", "publish", "--declare", "a").want(t, exitOK)
	c.run(t, "4\n", "publish", "--declare", "b").want(t, exitOK)
	dir := t.TempDir()
	file := filepath.Join(dir, "saved")
	command(t, "", "backup", file, "--api", api).want(t, exitOK, file+": 4 messages in 2 queues, ")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm()&0o077 != 0 {
		t.Errorf("stat of the backup: %v, %v; want a file that only its owner can access", info, err)
	}
	checked := command(t, "", "backup", "--check", file).want(t, exitOK, " is whole: 4 messages in 2 queues, ", " by b1 of release ")
	for _, line := range []string{"/      a      3 ", "/      b      1 "} {
		if !strings.Contains(checked.stdout, line) {
			t.Errorf("%q is missing in\n%s", line, checked.stdout)
		}
	}
	streamed := command(t, "", "backup", "-", "--queue", "a", "--api", api).want(t, exitOK).stdout
	var summary struct {
		Messages int
		Queue    string
		Queues   []struct{ Name string }
	}
	if r := command(t, streamed, "backup", "--check", "-", "--json").want(t, exitOK); json.Unmarshal([]byte(r.stdout), &summary) != nil || summary.Messages != 3 || summary.Queue != "a" || len(summary.Queues) != 1 {
		t.Errorf("the summary is %s, want only queue a with 3 messages", r.stdout)
	}

	to, other := startBroker(t)
	command(t, streamed, "restore", "-", "--api", other).want(t, exitOK, "restored 3 messages, ", " in 1 new queue")
	command(t, "", "restore", file, "--api", other).want(t, exitRefused, `queue "a" in vhost "/" has 3 messages`)
	r := command(t, "", "restore", file, "--append", "--json", "--api", other).want(t, exitOK)
	if !strings.Contains(r.stdout, `"messages": 4`) {
		t.Errorf("the result is %s, want 4 messages", r.stdout)
	}
	shell{to}.run(t, "", "consume", "a", "--count", "6").want(t, exitOK).wantOut(t, "1\n2\n3\n1\n2\n3\n")
	shell{to}.run(t, "", "get", "b").want(t, exitOK).wantOut(t, "4\n")

	saved, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, saved[:len(saved)-3], 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, "", "backup", "--check", file).want(t, exitDamaged, "the backup is cut off: it ends after ")
	command(t, "", "restore", file, "--api", other).want(t, exitDamaged, "the backup is cut off: it ends after ")
	command(t, "nonsense", "restore", "-", "--api", other).want(t, exitDamaged, "this is not a MirrorMQ backup")
	command(t, "", "restore", filepath.Join(dir, "none"), "--api", other).want(t, exitNotFound)
	command(t, "", "backup", file, "--queue", "none", "--api", other).want(t, exitNotFound, `there is no queue "none" in vhost "/"`)
	command(t, "", "backup", "-", "--json", "--api", other).want(t, exitUsage)
}

// An interrupted backup creates no file, and leaves an existing file unchanged.
func TestABackupThatBreaksOffLeavesNoFile(t *testing.T) {
	_, api := startBroker(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "saved")
	command(t, "", "backup", file, "--api", api).want(t, exitOK)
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
	command(t, "", "backup", file, "--api", cutting.URL).want(t, exitConnect, "the connection broke")
	silent := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(saved[:len(saved)-10])
		_ = http.NewResponseController(w).Flush()
		<-silent
	}))
	defer hanging.Close()
	defer close(silent)
	command(t, "", "backup", file, "--timeout", "200ms", "--api", hanging.URL).want(t, exitTimeout, "no data was transferred for 200ms")
	left, err := os.ReadDir(dir)
	if after, _ := os.ReadFile(file); err != nil || len(left) != 1 || string(after) != string(saved) {
		t.Errorf("the directory holds %s (%v), want only the unchanged old backup", fmt.Sprint(left), err)
	}
}
