package upgrade

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// command runs a command of the released binary against the first running broker.
func (w *writer) command(args ...string) {
	w.t.Helper()
	w.commandWithCode(0, args...)
}

// withGaps is the exit code of a backup that has a stream with a gap.
const withGaps = 9

// commandWithCode is like writer.command, and expects the given exit code.
func (w *writer) commandWithCode(code int, args ...string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), wait.Patience)
	defer cancel()
	c := exec.CommandContext(ctx, w.binary, args...)
	c.Env = append(os.Environ(), "MIRRORMQ_API=http://"+w.http(w.running[0]))
	out, err := c.CombinedOutput()
	if c.ProcessState.ExitCode() != code {
		w.t.Fatalf("mirrormq %q: %v, want the exit code %d\n%s", args, err, code, out)
	}
}

// moved declares a queue, fills it, and relocates it to another group.
func (w *writer) moved(name string) {
	q := w.declare("/", name, arguments{}, nil)
	w.publishSome(q, 4)
	w.move(q)
	w.publishSome(q, 1)
}

// move relocates a queue, except before a backup: relocations in both directions hold that up.
func (w *writer) move(q *queue) {
	if w.manifest.Backup {
		return
	}
	beginMove(w.t, w.http(w.running[0]), q.name)
}

// restored declares and fills a queue, deletes it, and restores it from a backup.
func (w *writer) restored(name string) {
	w.publishSome(w.declare("/", name, arguments{}, nil), 3)
	file := filepath.Join(w.t.TempDir(), "backup")
	w.command("backup", "--queue", name, file)
	call(w.t, "DELETE", w.http(w.running[0]), "/api/queues/%2F/"+name, nil, nil)
	w.command("restore", file)
}

// failedRestore restores a queue from a backup without its end. The restore must delete the queue again.
func (w *writer) failedRestore(name string) {
	api := w.http(w.running[0])
	w.declareApart(name, nil)
	w.send("/", "", name, amqp091.Publishing{Body: []byte("never restored")})
	file := filepath.Join(w.t.TempDir(), "backup")
	w.command("backup", "--queue", name, file)
	call(w.t, "DELETE", api, "/api/queues/%2F/"+name, nil, nil)
	backup, err := os.ReadFile(file)
	must(w.t, err)
	if ask(w.t.Context(), "POST", api, "/api/restore", string(backup[:len(backup)-1]), nil) == nil {
		w.t.Fatal("the restore of a shortened backup has succeeded, want an error")
	}
	w.manifest.Gone = append(w.manifest.Gone, name)
}

func (w *writer) freeAddress() string {
	w.t.Helper()
	addresses, err := freeport.Addresses(1)
	must(w.t, err)
	return addresses[0]
}

// launch starts one broker of the release.
func (w *writer) launch(config launch.Config) *launch.Broker {
	w.t.Helper()
	return systemtest.Start(w.t, launch.MirrorMQ{Binary: w.binary}, config)
}

// join starts a broker that joins the cluster at a backbone address.
func (w *writer) join(name, backbone string) *launch.Broker {
	w.t.Helper()
	b := w.launch(launch.Config{
		Dir: w.t.TempDir(), Args: []string{"--name", name, "--join", backbone, "--backbone", w.freeAddress(), "--cluster-secret", secret},
	})
	w.command("set", "copies", "2") // There are 2 copies already. The command only waits until the groups have moved.
	return b
}

// grow turns a single broker into a cluster of three, with two copies of each group: group 1 on b1
// and b2, group 2 on b3 and b2. During this, a fourth broker joins, gets a copy of group 2, and is
// removed.
func (w *writer) grow() {
	backbone := w.freeAddress()
	w.command("cluster", "open", "--backbone", backbone, "--cluster-secret-file", writeFile(w.t, secret), "--copies", "2")
	for i := 1; i < 3; i++ {
		name := fmt.Sprintf("b%d", i+1)
		w.brokers.Brokers = append(w.brokers.Brokers, w.join(name, backbone))
		w.running, w.manifest.Brokers = append(w.running, i), append(w.manifest.Brokers, name)
	}
	w.command("move", "group", "1", "b1", "b2")
	w.join("b4", backbone)
	w.command("move", "group", "2", "b4", "b3")
	w.command("remove", "b4")
	w.command("move", "group", "2", "b3", "b2")
}

// killWithDeadLetters kills the cluster that writer.grow has built. At that moment, dead letters
// are waiting to enter a group that has no leader.
func (w *writer) killWithDeadLetters() {
	letters := w.declare("/", "letters.awaited", arguments{}, nil)
	q := w.declare("/", "letters.waiting", arguments{"x-max-length": 2}, letters)
	w.command("move", "queue", q.name, "1")
	w.command("move", "queue", letters.name, "2")
	w.publishSome(q, 3)
	w.agree()
	w.brokers.Brokers[2].Kill()
	w.running = slices.Delete(w.running, 2, 3)
	w.publishSome(q, 3)
	letters.consumed = true // A later release can't know whether the dead letters were published, and may mark them as redelivered.
	w.kill()
}
