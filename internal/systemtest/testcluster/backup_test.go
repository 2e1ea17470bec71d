package testcluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// A backup holds all messages that were queued when it began. The test reads the backup slowly, and
// meanwhile the messages are consumed and the log is compacted. The messages' disk space is freed
// after the backup. The test then restores the backup into a cluster of another size.
func TestBackupIncludesMessagesConsumedMeanwhile(t *testing.T) {
	onlyLong(t)
	const messages, size = 1200, 64 << 10
	r := startBrokers(t, directory(t), 3, "--copies", "2", "--groups", "2")
	asked := r.cluster.Brokers[r.random.IntN(3)] // This broker may lack a replica of one of the groups.
	channel := r.session(r.cluster.Brokers[0])
	for _, q := range []string{"saved", "passing"} {
		_, err := channel.QueueDeclare(q, true, false, false, false, nil)
		r.must(err)
	}
	fill := func(queue string) {
		for first := 0; first < messages; first += 50 {
			var bodies [][]byte
			for i := first; i < first+50; i++ {
				bodies = append(bodies, append(bytes.Repeat([]byte{byte(i)}, size), fmt.Sprint(i)...))
			}
			r.publish(channel, queue, bodies...)
		}
	}
	fill("saved")

	binary := systemtest.Binary(r.t)
	run := exec.CommandContext(r.ctx, binary, "backup", "-", "--api", "http://guest:guest@"+asked.HTTP)
	run.Stderr = os.Stderr
	out, err := run.StdoutPipe()
	r.must(err)
	r.must(run.Start())
	path := filepath.Join(t.TempDir(), "saved")
	file, err := os.Create(path)
	r.must(err)
	defer file.Close()
	_, err = io.CopyN(file, out, 1<<20)
	r.must(err)
	_, err = channel.QueuePurge("saved", false)
	r.must(err)
	for range 2 {
		fill("passing")
		_, err = channel.QueuePurge("passing", false)
		r.must(err)
	}
	_, err = io.Copy(file, out)
	r.must(err)
	r.must(run.Wait())

	_, err = file.Seek(0, io.SeekStart)
	r.must(err)
	in, err := backupfile.NewReader(file)
	r.must(err)
	summary, err := in.Summarize(func(uint64) {})
	r.must(err)
	if summary.Messages != messages {
		r.fail(fmt.Errorf(systemtest.BrokenPromise+"the backup has %d messages, want %d", summary.Messages, messages))
	}

	other := startBrokers(t, directory(t), 1)
	if said, err := exec.CommandContext(r.ctx, binary, "restore", path, "--api", "http://guest:guest@"+other.cluster.Brokers[0].HTTP).CombinedOutput(); err != nil {
		other.fail(errors.New(string(said)))
	}
	restored := other.session(other.cluster.Brokers[0])
	for i := range messages {
		d, ok, err := restored.Get("saved", true)
		if err != nil || !ok || len(d.Body) < size || string(d.Body[size:]) != fmt.Sprint(i) {
			other.fail(fmt.Errorf(systemtest.BrokenPromise+"message %d was not restored (found: %v, error: %v)", i, ok, err))
		}
	}
}
