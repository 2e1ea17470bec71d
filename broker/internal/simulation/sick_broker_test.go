package simulation

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"runtime"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// These scenes judge what the healthy brokers' clients notice of a sick broker, and what the brokers hold meanwhile.

var sickFor = flag.Duration("sim.sick", 0, "play all scenes with a sick broker, and let the sicknesses under load last this long")

const (
	// verdictTime is how long a sick broker may slow the others, and how long it may call itself ready.
	verdictTime = 15 * time.Second
	// longestPause bounds each operation at the healthy brokers while a disk hangs. slowPause bounds it beside a slow
	// broker, for which each step of a declare may wait a second until the verdict.
	longestPause, slowPause = 2 * time.Second, 5 * time.Second
	// returnTime bounds the way from a first sickness's end to the leaders' return: 14 s until the figures have forgotten
	// it, 5 s of probation, and 3 s as a mirror that has caught up.
	returnTime = 28 * time.Second
)

// playSick plays a scene in which the first broker leads both the topology and the only queue group.
func playSick(t *testing.T, brokers int, scene func(*run) error) {
	p := plan{founders: brokers, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
	// As in a real cluster, a leader goes on sending entries to a mirror that answers. A checkpoint would replace them.
	p.configure = func(c *broker.Config) {
		c.Machine.Scale.RetainBytes = 256 << 10
		c.Machine.Scale.RetainReachableBytes = 0
	}
	playScene(t, 1, p, func(r *run) {
		r.World.EndStalls()
		r.playPhases(r.prepare, r.preferFirstBroker, func() error { return scene(r) })
	})
}

func (r *run) preferFirstBroker() error {
	if len(r.hosts) == 1 {
		return nil
	}
	if err := r.Prepare(http.MethodPost, "cluster/place", stage.Object{"group": 1, "brokers": []string{"b1", "b2", "b3"}}); err != nil {
		return err
	}
	return r.await("b1 to lead both groups", func() error { return r.checkLeads(r.hosts[0], 2) })
}

// sicken begins a sickness. The ledger counts only its beginning as trouble.
func (r *run) sicken(h *host, s sickness) (mend func()) {
	r.Fault("%s has %s", h.Name, s.name)
	end := s.begin(h)
	return func() {
		r.History.Note("%s no longer has %s", h.Name, s.name)
		end()
	}
}

// view returns what another broker says of a broker.
func (r *run) view(h *host) (apitypes.Broker, error) {
	status, err := r.status(r.hostsBut(h)[0])
	for _, b := range status.Brokers {
		if b.Name == h.Name {
			return b, nil
		}
	}
	return apitypes.Broker{}, cmp.Or(err, fmt.Errorf("the status lacks %s", h.Name))
}

func (r *run) checkLeads(h *host, want int) error {
	b, err := r.view(h)
	if err == nil && b.Leads != want {
		err = fmt.Errorf("%s leads %d groups, want %d; its health is %+v", h.Name, b.Leads, want, b.Health)
	}
	return err
}

func (r *run) checkWell(h *host) error {
	b, err := r.view(h)
	if err == nil && b.Health != nil {
		err = fmt.Errorf("%s, want it well", b.Health.Describe(h.Name))
	}
	return err
}

func (r *run) checkSick(h *host, wantSitsOut bool) error {
	b, err := r.view(h)
	if err == nil && (b.Health == nil || b.Health.SitsOut != wantSitsOut) {
		err = fmt.Errorf("%s has the health %+v, want it sick, and sitting out: %t", h.Name, b.Health, wantSitsOut)
	}
	return err
}

// within is like await, for a promise with a time.
func (r *run) within(limit time.Duration, what string, check func() error) error {
	for end := r.World.Now() + limit; ; r.wait(200 * time.Millisecond) {
		err := check()
		switch {
		case len(r.History.Failures()) > 0:
			return errFailed
		case r.World.Now() > end:
			return fmt.Errorf("waited over %v for %s: %w", limit, what, cmp.Or(err, errors.New("it came too late")))
		case err == nil:
			return nil
		}
	}
}

func TestOneSickBrokerHarmsNobody(t *testing.T) {
	for n, s := range []sickness{
		hungDisk, slowSyncs(20 * time.Millisecond), slowSyncs(200 * time.Millisecond),
		slowLinks(300 * time.Millisecond), lossyLinks(10), starvation(5 * time.Millisecond),
	} {
		// The second broker is the mirror that gets its entries first.
		for victim, role := range []string{"leader", "mirror"} {
			t.Run(s.name+"/"+role, func(t *testing.T) {
				if s.name != hungDisk.name && victim != n%2 { // The roles take turns.
					skipInPart(t)
				}
				playSick(t, 3, func(r *run) error { return r.outlast(r.hosts[victim], s) })
			})
		}
	}
}

func TestOneSickBrokerOfFiveHarmsNobody(t *testing.T) {
	testsupport.Long(t)
	playSick(t, 5, func(r *run) error { return r.outlast(r.hosts[0], hungDisk) })
}

// outlast plays one sickness under a steady load, until the victim has its leaders back.
func (r *run) outlast(victim *host, s sickness) error {
	before, err := r.view(victim)
	if err != nil {
		return err
	}
	others := r.hostsBut(victim)
	load, err := r.startLoad(others[0], others[len(others)-1])
	if err != nil {
		return err
	}
	r.wait(2 * time.Second)
	began := r.World.Now()
	if err := load.endure(victim, s); err != nil {
		return err
	}
	if *sickFor == 0 { // Most of a short scene's time would go into the load during the probation.
		r.wait(time.Second)
		load.ending.Store(true)
	}
	ended := r.World.Now()
	err = r.within(returnTime, "the victim to be well, with its leaders", func() error {
		r.wait(2 * time.Second)
		return errors.Join(r.checkWell(victim), r.checkLeads(victim, before.Leads))
	})
	if err != nil {
		return err
	}
	r.History.Note("the victim is back %v after the sickness", (r.World.Now() - ended).Round(time.Second))
	limit := slowPause
	if s.name == hungDisk.name {
		limit = longestPause
	}
	return errors.Join(load.finish(), load.checkPauses(began, limit), checkNeverSick(others))
}

// endure returns when it has mended the sickness.
func (l *steadyLoad) endure(victim *host, s sickness) error {
	heap, began := l.measureHeap(), l.World.Now()
	mend := l.sicken(victim, s)
	defer mend()
	isRelieved := func() error {
		return errors.Join(l.checkLeads(victim, 0), l.checkSick(victim, s.name == hungDisk.name))
	}
	l.wait(3 * time.Second) // No verdict comes earlier.
	if err := l.within(verdictTime-4*time.Second, "the victim to lead nothing", isRelieved); err != nil {
		return err
	}
	l.wait(time.Second)
	relieved, length := l.World.Now(), *sickFor
	if s.name == hungDisk.name { // It outlasts the stall, and gives the heap time to show a growth.
		length = max(length, 12*time.Second)
	}
	for isOver := false; !isOver; isOver = l.World.Now() >= began+length {
		l.wait(5 * time.Second)
		if err := isRelieved(); err != nil {
			return err
		}
	}
	return errors.Join(l.checkHeap(heap), l.checkSpeed(began, relieved))
}

func checkNeverSick(hosts []*host) error {
	for _, h := range hosts {
		if h.wasSick.Load() {
			return fmt.Errorf("%s was sick or stalled, want it always well", h.Name)
		}
	}
	return nil
}

// checkSpeed compares the operations since the victim was relieved with those before its sickness.
func (l *steadyLoad) checkSpeed(began, relieved time.Duration) (errs error) {
	// The world's own delays add up to less than this. A rare operation takes longer, because it meets a new leader.
	const outlier = 30 * time.Millisecond
	for _, o := range operations {
		before, after := l.times(o, 0, began), l.times(o, relieved, l.World.Now())
		if len(before) == 0 || len(after) == 0 {
			return fmt.Errorf("the load has %d times for a %s before the sickness, and %d in it; want both", len(before), o, len(after))
		}
		former, median, p95 := before[len(before)/2], after[len(after)/2], after[(len(after)-1)*95/100]
		figures := fmt.Sprintf("a %s took %v before the sickness, and takes %v in it, with a p95 of %v", o, former, median, p95)
		l.History.Note("%s", figures)
		if median > max(2*former, former+5*time.Millisecond) || p95 > outlier {
			errs = errors.Join(errs, fmt.Errorf("%s; want it about as fast as before", figures))
		}
	}
	return errs
}

// checkPauses demands that no operation since the given time has reached the limit.
func (l *steadyLoad) checkPauses(since, limit time.Duration) (errs error) {
	for _, o := range operations {
		times := l.times(o, since, l.World.Now())
		if len(times) == 0 {
			return fmt.Errorf("no %s has succeeded since %v", o, since)
		}
		longest := times[len(times)-1]
		l.History.Note("the longest %s took %v", o, longest)
		if longest >= limit {
			errs = errors.Join(errs, fmt.Errorf("a %s took %v, want less than %v", o, longest, limit))
		}
	}
	return errs
}

// heapMark is the live heap of the test's process, which holds the memory and the disks of all brokers.
type heapMark struct{ bytes, messages int }

func (r *run) measureHeap() heapMark {
	for _, h := range r.hosts { // The log never syncs its parity, so the disks keep each version of it.
		disk, _ := h.now()
		disk.WriteBack()
	}
	runtime.GC()
	runtime.GC() // A pool's buffers survive one collection.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return heapMark{int(stats.HeapAlloc), r.Ledger.Totals().Sent}
}

// checkHeap demands that the brokers together hold only a fixed amount more than at the mark.
func (r *run) checkHeap(mark heapMark) error {
	const (
		buffers     = 2 << 20        // the logs' segments, the entries for a mirror that lags, and the caches
		bookkeeping = steadyBody / 4 // for each message, in the ledger and the history
	)
	now := r.measureHeap()
	growth, messages := now.bytes-mark.bytes, now.messages-mark.messages
	r.History.Note("the heap has grown by %d KiB in %d messages", growth>>10, messages)
	if most := buffers + bookkeeping*messages; growth > most {
		return fmt.Errorf("the heap has grown by %d KiB in %d messages, want at most %d KiB", growth>>10, messages, most>>10)
	}
	return nil
}

func TestEquallySlowDisksMakeNobodySick(t *testing.T) {
	testsupport.Long(t)
	for n, s := range []sickness{slowSyncs(200 * time.Millisecond), slowSyncs(2 * time.Second)} {
		t.Run(s.name, func(t *testing.T) {
			if n == 0 {
				skipInPart(t)
			}
			playSick(t, 3, func(r *run) error { return r.slowAll(s) })
		})
	}
}

func (r *run) slowAll(s sickness) error {
	load, err := r.startLoad(r.hosts[0], r.hosts[2])
	if err != nil {
		return err
	}
	clients, err := r.listenAt(r.hosts[0], inMemoryClients()...)
	before, statusError := r.status(r.hosts[0])
	if err = errors.Join(err, statusError); err != nil {
		return err
	}
	r.wait(2 * time.Second)
	began := r.World.Now()
	var mends []func()
	for _, h := range r.hosts {
		mends = append(mends, r.sicken(h, s))
	}
	r.wait(max(*sickFor, time.Minute))
	err = load.checkProgress(began)
	for _, mend := range mends {
		mend()
	}
	r.wait(5 * time.Second)
	load.ending.Store(true)
	r.wait(verdictTime) // The brokers' figures forget the slow syncs at different times.
	after, statusError := r.status(r.hosts[0])
	if err = errors.Join(err, statusError); err != nil {
		return err
	}
	if changes := after.PromotionsTotal - before.PromotionsTotal; changes > 0 {
		return fmt.Errorf("the leaders have changed %d times, want never: %+v", changes, after.Promotions)
	}
	return errors.Join(checkNeverSick(r.hosts), load.finish(), checkUndisturbed(clients))
}
