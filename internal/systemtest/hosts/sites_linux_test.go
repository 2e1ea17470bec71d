package hosts

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// twoSites has three active brokers beside the test, and a standby 80 ms away. Both sites have networks of their own,
// so all ports are free.
type twoSites struct {
	t       *testing.T
	line    *Line
	active  []*siteBroker
	standby *siteBroker
}

type siteBroker struct {
	t                *testing.T
	name, host, data string
	number           int
	process          *launch.Process
}

func newTwoSites(t *testing.T) *twoSites {
	return newSitesAt(t, 80*time.Millisecond, FarSite, NearSite, NearSite, NearSite)
}

// newSitesAt takes the line's round trip, the standby's end of the line, and that of each active broker.
func newSitesAt(t *testing.T, roundTrip time.Duration, standby string, active ...string) *twoSites {
	if lacks := missing(); lacks != "" {
		testsupport.Impossible(t, "two sites need "+lacks)
	}
	line, err := NewLine(roundTrip)
	testsupport.Must(t, err)
	t.Cleanup(func() { testsupport.Must(t, line.Close()) })
	s := &twoSites{t: t, line: line, standby: newSiteBroker(t, "s1", standby, len(active))}
	for i, host := range active {
		s.active = append(s.active, newSiteBroker(t, fmt.Sprint("b", i+1), host, i))
	}
	s.startActive()
	for _, b := range s.active {
		b.insist("queue", "declare", "ready")
	}
	return s
}

func newSiteBroker(t *testing.T, name, host string, number int) *siteBroker {
	b := &siteBroker{t: t, name: name, host: host, number: number, data: filepath.Join(t.TempDir(), name)}
	t.Cleanup(func() {
		b.kill()
		if t.Failed() {
			text := b.log()
			t.Logf("the end of the log of %s:\n%s", name, text[max(len(text)-3000, 0):])
		}
	})
	return b
}

func (s *twoSites) startActive() {
	var all []string
	for _, b := range s.active {
		all = append(all, b.name+"="+b.address(6222))
	}
	for _, b := range s.active {
		b.serve("--cluster", strings.Join(all, ","))
	}
}

func (b *siteBroker) address(firstPort int) string {
	return fmt.Sprint(b.host, ":", firstPort+b.number)
}
func (b *siteBroker) url() string { return "amqp://admin:secret-of-admin@" + b.address(5672) + "/" }

// command returns a command that runs at the broker's site.
func (b *siteBroker) command(args ...string) *exec.Cmd {
	args = append([]string{systemtest.Binary(b.t)}, args...)
	if b.host == FarSite {
		args = append([]string{"ip", "netns", "exec", FarNamespace}, args...)
	}
	return exec.Command(args[0], args[1:]...)
}

func (b *siteBroker) serve(args ...string) {
	testsupport.Must(b.t, os.WriteFile(b.data+".log", nil, 0o600)) // The log has only this run.
	command := b.command(append([]string{
		"serve", "--name", b.name, "--data", b.data, "--amqp", b.address(5672), "--http", b.address(15672),
		"--backbone", b.address(6222), "--cluster-secret", "the secret of two sites",
	}, args...)...)
	command.Env = append(os.Environ(), "MIRRORMQ_ADMIN_USER=admin", "MIRRORMQ_ADMIN_PASSWORD=secret-of-admin", systemtest.EvenPlacement)
	process, err := launch.Run(command, b.data+".log")
	testsupport.Must(b.t, err)
	b.process = process
}

func (b *siteBroker) standBy(active *siteBroker) {
	b.serve("--standby", "--join", active.address(6222))
}

func (b *siteBroker) kill() {
	if b.process != nil {
		b.process.Kill()
	}
}

func (b *siteBroker) log() string {
	text, _ := os.ReadFile(b.data + ".log")
	return string(text)
}

// checksums returns the checksum of each file in the broker's data directory.
func (b *siteBroker) checksums() map[string]uint32 {
	sums := make(map[string]uint32)
	testsupport.Must(b.t, filepath.WalkDir(b.data, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = crc32.ChecksumIEEE(content)
		return err
	}))
	return sums
}

// try runs a command against the broker, and returns its standard output.
func (b *siteBroker) try(args ...string) (string, error) {
	command := b.command(args...)
	command.Env = append(os.Environ(), "MIRRORMQ_URL="+b.url())
	out, err := command.Output()
	if failure, is := errors.AsType[*exec.ExitError](err); is {
		err = fmt.Errorf("mirrormq %v at %s: %w: %s", args, b.name, err, failure.Stderr)
	}
	return string(out), err
}

func (b *siteBroker) do(args ...string) string {
	b.t.Helper()
	out, err := b.try(args...)
	testsupport.Must(b.t, err)
	return out
}

func (b *siteBroker) insist(args ...string) {
	b.t.Helper()
	eventually(b.t, time.Minute, func() error {
		_, err := b.try(args...)
		return err
	})
}

func eventually(t *testing.T, patience time.Duration, check func() error) {
	t.Helper()
	end := time.Now().Add(patience)
	for err := check(); err != nil; err = check() {
		if time.Now().After(end) {
			t.Fatalf("after %v: %v", patience, err)
		}
		<-time.After(200 * time.Millisecond)
	}
}

// standbys returns the standbys as the broker sees them.
func (b *siteBroker) standbys() ([]apitypes.Standby, error) {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://admin:secret-of-admin@" + b.address(15672) + "/api/cluster")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var v apitypes.Cluster
	err = json.NewDecoder(response.Body).Decode(&v)
	return v.Standbys, err
}

// awaitStandbys waits until that many standbys have all that was confirmed before the call.
func (b *siteBroker) awaitStandbys(count int) {
	b.t.Helper()
	called := time.Now()
	eventually(b.t, 5*time.Minute, func() error {
		all, err := b.standbys()
		isBehind := func(s apitypes.Standby) bool { return s.CatchingUp || s.CompleteUpTo.Before(called) }
		if len(all) != count || slices.ContainsFunc(all, isBehind) {
			return fmt.Errorf("%s sees %+v (error: %v), want %d complete standbys", b.name, all, err, count)
		}
		return nil
	})
}

// This test follows the page "Disaster recovery".
func TestADrillADisasterAndTheWayBack(t *testing.T) {
	systemtest.Suite(t)
	s := newTwoSites(t)
	b1, s1 := s.active[0], s.standby
	b1.do("publish", "--declare", "orders", "before the standby")
	b1.do("queue", "declare", "history", "--type", "stream")
	s1.standBy(b1)
	b1.awaitStandbys(1)
	b1.do("standby", "switch", "--yes", "--timeout", "1m")
	s1.do("publish", "--header", "x-ack-quorum=2", "orders", "in the drill")
	s1.awaitStandbys(3)
	s1.do("standby", "switch", "--yes", "--timeout", "1m")
	b1.awaitStandbys(1)

	isConsumed := s.consumeAtBoth("ready")
	s.line.LossPercent.Store(100)
	b1.do("publish", "orders", "never crossed")
	b1.do("publish", "history", "never crossed")
	for _, b := range s.active {
		b.kill()
	}
	s1.insist("promote", "--yes")
	s1.do("publish", "--header", "x-ack-quorum=2", "orders", "after the disaster")
	s1.do("queue", "declare", "safer", "--ack-quorum", "2")

	s.line.LossPercent.Store(0)
	s1.do("publish", "ready", "for the SDK")
	testsupport.Must(t, isConsumed())
	rest := filepath.Join(t.TempDir(), "rest.backup")
	salvage := []string{"salvage", "--data", b1.data, "--data", s.active[1].data, rest}
	before := b1.checksums()
	asked := s1.do(salvage...)
	if after := b1.checksums(); !maps.Equal(after, before) {
		t.Errorf("salvage has changed the files from %v to %v", before, after)
	}
	s.startActive()
	s.awaitFence()
	if known := b1.do(salvage...); known != asked {
		t.Errorf("salvage says %q with the brokers' own record, want %q as with the promoted site's", known, asked)
	}
	s1.do("restore", "--append", rest)
	if got := s1.do("consume", "history.salvaged", "--offset", "first", "--count", "1", "--timeout", "10s"); got != "never crossed\n" {
		t.Errorf("the salvaged stream has %q, want the message that never crossed", got)
	}

	for _, b := range s.active {
		testsupport.Must(t, os.RemoveAll(b.data))
		b.standBy(s1)
	}
	s1.awaitStandbys(3)
	s1.do("standby", "switch", "--yes", "--timeout", "1m")
	b1.insist("publish", "orders", "back")
	const want = "before the standby\nin the drill\nafter the disaster\nnever crossed\nback\n"
	if got := b1.do("consume", "orders", "--count", "5", "--timeout", "10s"); got != want {
		t.Errorf("the queue has %q, want %q", got, want)
	}
}

func TestASingleBrokerWithAStandbyRestartsWithItsFlags(t *testing.T) {
	systemtest.Suite(t)
	if lacks := missing(); lacks != "" {
		testsupport.Impossible(t, "two sites need "+lacks)
	}
	line, err := NewLine(80 * time.Millisecond)
	testsupport.Must(t, err)
	t.Cleanup(func() { testsupport.Must(t, line.Close()) })
	b1, s1 := newSiteBroker(t, "b1", NearSite, 0), newSiteBroker(t, "s1", FarSite, 0)
	flags := []string{"--cluster", "b1=" + b1.address(6222)}
	b1.serve(flags...)
	b1.insist("queue", "declare", "orders")
	s1.standBy(b1)
	b1.awaitStandbys(1)

	b1.kill()
	b1.serve(flags...)
	b1.insist("publish", "orders", "after the restart")
	b1.awaitStandbys(1)
}

// awaitFence waits until the old site's brokers have stopped, and said why.
func (s *twoSites) awaitFence() {
	for _, b := range s.active {
		eventually(s.t, time.Minute, func() error {
			if b.process.State() == nil || !strings.Contains(b.log(), "the standby s1 was promoted") {
				return fmt.Errorf("%s has not stopped for the promoted site", b.name)
			}
			return nil
		})
	}
}

// consumeAtBoth starts a consumer of the Go SDK with the addresses of both sites. The result waits for its one message.
func (s *twoSites) consumeAtBoth(queue string) (wait func() error) {
	b1 := s.active[0]
	consumer := b1.command("consume", queue, "--count", "1", "--timeout", "2m", "--url", s.standby.url()+","+b1.url())
	testsupport.Must(s.t, consumer.Start())
	s.t.Cleanup(func() { _ = consumer.Process.Kill() }) // It has usually ended.
	eventually(s.t, time.Minute, func() error {
		if list, err := b1.try("consumer", "list"); !strings.Contains(list, queue) {
			return fmt.Errorf("the consumers are %q (error: %v), want one of %s", list, err, queue)
		}
		return nil
	})
	return consumer.Wait
}
