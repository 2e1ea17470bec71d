package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// testCluster has three brokers, and two replicas of each group.
type testCluster struct {
	data    []string
	brokers []*broker.Broker
}

// stoppedCluster runs a cluster, stops it, and returns its data directories.
func stoppedCluster(t *testing.T) (data []string) {
	t.Helper()
	c := startCluster(t)
	c.stop(t)
	return c.data
}

func (c testCluster) stop(t *testing.T) {
	var stopping sync.WaitGroup
	for _, b := range c.brokers {
		stopping.Go(func() {
			if err := b.Stop(context.WithoutCancel(t.Context())); err != nil {
				t.Error(err)
			}
		})
	}
	stopping.Wait()
}

func (c testCluster) api() string { return "http://guest:guest@" + c.brokers[0].HTTPAddr().String() }

// declare gives each group a queue.
func (c testCluster) declare(t *testing.T) {
	_, channel := clitest.Connect(t, "amqp://guest:guest@"+c.brokers[0].AMQPAddr().String())
	for i := range 3 {
		if _, err := channel.QueueDeclare(fmt.Sprint("q", i), true, false, false, false, map[string]any{"x-queue-leader-locator": "balanced"}); err != nil {
			t.Fatal(err)
		}
	}
}

func startCluster(t *testing.T) testCluster {
	t.Helper()
	var data []string
	addresses, err := freeport.Addresses(3)
	if err != nil {
		t.Fatal(err)
	}
	members := map[string]string{"b1": addresses[0], "b2": addresses[1], "b3": addresses[2]}
	brokers, errs := make([]*broker.Broker, len(addresses)), make([]error, len(addresses))
	all := func(do func(i int) error) {
		var wait sync.WaitGroup
		for i := range addresses {
			wait.Go(func() { errs[i] = do(i) })
		}
		wait.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	for range addresses {
		data = append(data, t.TempDir())
	}
	all(func(i int) (err error) {
		brokers[i], err = broker.Start(t.Context(), broker.Config{
			Name: fmt.Sprint("b", i+1), Data: data[i], AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Fsync: "never", Cluster: members, ClusterSecret: "of this test", Copies: 2,
		})
		return err
	})
	return testCluster{data, brokers}
}

// tearLastSegment appends zeros to a stopped broker's log, as a crash leaves them. Opening the log cuts them off.
func tearLastSegment(t *testing.T, data string) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(data, "log", "wal", "0*"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("%s has no segment: %v", data, err)
	}
	last := slices.Max(segments)
	content, err := os.ReadFile(last)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(last, append(content, make([]byte, 4096)...), 0o600); err != nil {
		t.Fatal(err)
	}
}

// contentsOf returns a checksum of each file below a directory, by its path.
func contentsOf(t *testing.T, dir string) map[string]uint32 {
	t.Helper()
	sums := make(map[string]uint32)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = crc32.ChecksumIEEE(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sums
}

func TestAClusterIsRecoveredFromOneBroker(t *testing.T) {
	data := stoppedCluster(t)
	printed := clitest.Run(t, "", "recover", "--data", data[2], "--name", "b3", "--json").Want(t, exit.OK)
	var b3 broker.Survivor
	if err := json.Unmarshal([]byte(printed.Stdout), &b3); err != nil || b3.Broker != "b3" || b3.Cluster != "b1,b2,b3" || len(b3.Groups) != 4 {
		t.Fatalf("want b3 of cluster b1,b2,b3 with 4 groups, got %v: %s", err, printed.Stdout)
	}
	b3.Groups[0].Term += 100 // A higher index would not do, because b3 may have missed the last election.
	more, err := json.Marshal(b3)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "b3.json")
	if err := os.WriteFile(file, more, 0o600); err != nil {
		t.Fatal(err)
	}
	line := []string{"recover", "--data", data[0], "--name", "b1", "--backbone", "127.0.0.1:1", file}
	clitest.Run(t, "b1,b2,b3\n", line...).Want(t, exit.Refused, "b1, b3 are most of the cluster's brokers", "mirrormq recover without --data")
	line = append(line, "--force")
	tearLastSegment(t, data[0])
	before := contentsOf(t, data[0])
	clitest.Run(t, "b1\n", line...).Want(t, exit.Refused, "no copy", "b3 has more data in groups 0, 2", "type the name of the old cluster, b1,b2,b3", "nothing was changed")
	if after := contentsOf(t, data[0]); !maps.Equal(after, before) {
		t.Errorf("a declined recovery changed the files from %v to %v, want them unchanged", before, after)
	}
	clitest.Run(t, "b1,b2,b3\n", line...).Want(t, exit.OK, "b1 is a cluster of its own now")
	if now := clitest.Run(t, "", "recover", "--data", data[0], "--json").Want(t, exit.OK); !strings.Contains(now.Stdout, `"cluster": "b1"`) {
		t.Errorf("the recovered broker reports %s, want a cluster of only b1", now.Stdout)
	}
}

func TestRecoverExplainsWrongUsage(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, r := range []struct {
		line string
		code int
		says string
	}{
		{"recover file", exit.Usage, "needs --data"},
		{"recover --confirm b1", exit.Usage, "needs --data"},
		{"recover --data x --yes", exit.Usage, "can't be combined"},
		{"recover --data " + t.TempDir(), exit.Failure, "no broker has used this directory"},
	} {
		clitest.Run(t, "", strings.Fields(r.line)...).Want(t, r.code, r.says)
	}
	data := stoppedCluster(t)
	clitest.Run(t, "", "recover", "--name", "b1", "--data", data[0], file).Want(t, exit.Usage, "not the output of mirrormq recover --json")
	clitest.Run(t, "", "recover", "--name", "b9", "--data", data[0]).Want(t, exit.Failure, `no broker "b9"`)
}

func TestRecoverEmptiesNoQueueThatAnotherDiskMayHave(t *testing.T) {
	c := startCluster(t)
	c.declare(t)
	c.stop(t)
	line := []string{"recover", "--data", c.data[0], "--confirm", "b1,b2,b3"}
	clitest.Run(t, "", line...).Want(t, exit.Refused, "queues would be emptied, of which b2, b3 may have replicas")
	before := contentsOf(t, c.data[1])
	result := clitest.Run(t, "", append(line, c.data[1], "--force")...).Want(t, exit.OK, "TAKEN FROM", "b1 is a cluster of its own now")
	if strings.Contains(result.Stderr, "will be empty") || !maps.Equal(contentsOf(t, c.data[1]), before) {
		t.Errorf("want no empty queue, and b2's directory unchanged; the command says:\n%s", result.Stderr)
	}
}

func TestRecoverShowsTheLossAndAsksOnARunningCluster(t *testing.T) {
	c := startCluster(t)
	defer c.stop(t)
	c.declare(t)
	run := func(words ...string) clitest.Result { return clitest.Run(t, "", append(words, "--api", c.api())...) }
	run("recover", "--yes").Want(t, exit.Refused, "no group has lost its majority")
	if err := c.brokers[2].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the status to advise the recovery", func() bool { return strings.Contains(run("status").Stdout, "run mirrormq recover --force") })
	run("recover", "--dry-run").Want(t, exit.OK, "Later messages may be missing", " in /", "The old data of b3", "nothing was changed",
		"Its publishers wait until enough of its 2 replicas", "they confirm messages that this cluster never gets")
	run("recover", "--yes").Want(t, exit.Refused, "start b3", "add --force")
	run("recover", "--force").Want(t, exit.Usage, "needs --yes")
	run("recover", "--force", "--yes").Want(t, exit.OK, "the groups serve again")
	for i := range 3 {
		clitest.Run(t, "", "publish", fmt.Sprint("q", i), "new", "--url", c.brokers[0].AMQPAddr().String()).Want(t, exit.OK)
	}
}
