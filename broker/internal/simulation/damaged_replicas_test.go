package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/log"
)

// garble returns a copy of a disk with garbage in the log, from a distance before the last place that has a text.
// The copy has no parity, so only another broker can repair it.
func garble(t *testing.T, whole image, text string, before, length int) image {
	disk := whole.withoutParity()
	for _, file := range slices.Backward(fileKinds[0].of(disk)) {
		at := bytes.LastIndex(disk[file], []byte(text))
		if at < 0 {
			continue
		}
		disk[file] = slices.Clone(disk[file])
		for k := max(at-before, 0); k < min(at-before+length, len(disk[file])); k++ {
			disk[file][k] ^= byte(k*37) | 0x81
		}
		return disk
	}
	t.Fatalf("no segment has %q", text)
	return nil
}

// passedMessage is the body of a message that has left its queue, so that a checkpoint lets the log drop it.
var passedMessage = "3" + strings.Repeat(".", 77)

// recordShortLife kills a young cluster, which has no checkpoint yet. endThird ends b3.
func recordShortLife(t *testing.T, endThird func(*host)) crash {
	c := &crash{confirmed: map[string][]string{}}
	playScene(t, 1, crashPlan, func(r *run) {
		publish := func() error {
			err := errors.Join(c.publish(r, "passing", 10, len(passedMessage)-1), c.publish(r, "waiting", 100, 50))
			delete(c.confirmed, "passing")
			r.wait(time.Second) // The mirrors catch up.
			return err
		}
		r.playPhases(
			do((*host).switchOn, r.hosts...), r.awaitHealth, r.declareCrashQueues, publish,
			do(func(h *host) { h.stayDown(time.Hour) }, r.hosts...),
			do((*host).kill, r.hosts[:2]...), do(endThird, r.hosts[2]), func() error { return c.readDisks(r) },
		)
	})
	if t.Failed() {
		t.FailNow()
	}
	return *c
}

func TestKilledBrokersRepairTheirLogsFromEachOther(t *testing.T) {
	whole := recordShortLife(t, (*host).kill)
	for _, c := range []struct {
		name           string
		before, length int
		order          string
	}{
		{"garbage in a body", -5, 40, "123"},
		{"garbage over headers and hard states", 256, sectorBytes, "321"},
	} {
		t.Run(c.name, func(t *testing.T) {
			after := whole
			for i := range after.disks {
				after.disks[i] = garble(t, whole.disks[i], whole.confirmed["waiting"][11+40*i], c.before, c.length)
			}
			after.restart(t, c.order, "")
		})
	}
	t.Run("the definitions are damaged", func(t *testing.T) {
		after := whole
		for i, name := range []string{"x-max-length", "x-queue-type"} {
			after.disks[i] = garble(t, whole.disks[i], name, 0, 8)
			after.disks[i] = garble(t, after.disks[i], whole.confirmed["waiting"][55], 0, 40)
		}
		after.restart(t, "123", "")
	})
	t.Run("the others have dropped the entry", func(t *testing.T) {
		after := whole
		after.confirmed = maps.Clone(whole.confirmed)
		after.disks[1] = garble(t, whole.disks[1], passedMessage, 0, 40)
		after.restart(t, "13++2", "")
	})
}

func stopWithCheckpoint(h *host) {
	_, l := h.now()
	l.process.Post(l.stop)
	h.r.wait(2 * stopTimeout)
}

// b3 can't send the damaged bodies with its checkpoint, and can't commit their loss without a mirror.
func TestOneCheckpointTakesAllBrokersPastTheSameDamage(t *testing.T) {
	after := recordShortLife(t, stopWithCheckpoint)
	waiting := after.confirmed["waiting"]
	for _, body := range waiting[50:60] { // They were published together, and may share an entry.
		for i := range after.disks {
			after.disks[i] = garble(t, after.disks[i], body, 0, 40)
		}
	}
	after.confirmed["waiting"] = slices.Delete(waiting, 50, 60)
	after.restart(t, "123", "")
}

func TestTwoDamagedBrokersTakeTheCheckpointOfTheThird(t *testing.T) {
	after := recordShortLife(t, stopWithCheckpoint)
	for i := range 2 {
		after.disks[i] = garble(t, after.disks[i], passedMessage, 0, 40)
	}
	after.restart(t, "123", "")
}

// b2 and b3 would elect a leader without the last messages, if b2 voted with only the sound part of its log.
func TestADamagedBrokerWaitsForTheOnlyGoodCopy(t *testing.T) {
	after := *recordCrash(t, true)
	waiting := after.confirmed["waiting"]
	after.disks[1] = garble(t, after.disks[1], waiting[len(waiting)-50], 0, sectorBytes)
	after.restart(t, "231", "")
}

func TestBrokersStopIfAllHaveLostAnEntryThatTheyMustReplay(t *testing.T) {
	c := recordShortLife(t, (*host).kill)
	exits := make([]error, len(c.disks))
	later := c.confirmed["waiting"][88]
	for i := range c.disks {
		c.disks[i] = garble(t, c.disks[i], c.confirmed["waiting"][55], 0, 40)
	}
	c.disks[0] = garble(t, c.disks[0], later, 0, 40)
	playScene(t, 1, crashPlan, func(r *run) {
		r.playPhases(func() error {
			for i, h := range r.hosts {
				if err := c.disks[i].write(h.mount()); err != nil {
					return err
				}
				r.background.Go(func() { exits[i] = r.runOnce(h) })
			}
			r.wait(time.Minute)
			if !r.hosts[0].hasOnDisk(later) {
				return errors.New("b1 has not fetched the later entry, which the others have")
			}
			return nil
		})
	})
	for i, err := range exits {
		if !errors.Is(err, log.ErrDamaged) || !errors.Is(err, broker.ErrNoReplay) || !strings.Contains(fmt.Sprint(err), "no replica has a good copy") {
			t.Errorf("b%d has exited with %v, want damage without a good copy", i+1, err)
		}
	}
}
