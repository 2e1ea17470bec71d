package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// expectRefusal returns an error unless a request was refused with the given advice.
func expectRefusal(what string, err error, advice string) error {
	if err == nil || !strings.Contains(err.Error(), advice) {
		return fmt.Errorf("%s ends with %v, want a refusal that says %q", what, err, advice)
	}
	return nil
}

func (h *host) burn() {
	h.removed.Store(true)
	h.losePower()
}

func TestASiteThatHasLostOneGroupIsAbandonedWithAllOfTheOthers(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		p := sitesPlan(1)
		p.founders, p.groups = 5, 4
		playDisasterOf(t, seed, p, 1, func(d *disaster) []func() error {
			return []func() error{d.loseOneGroup, d.checkAdvice, d.abandonSite, d.judge}
		})
	})
}

// loseOneGroup burns two of five brokers, and with them the majority of one group. The other groups go on.
func (d *disaster) loseOneGroup() error {
	d.lacksNothing = []string{"work", "moving", "history"}
	spare := []int{1, 2, 3, 4}
	for _, queue := range d.lacksNothing {
		group, err := d.groupOf(d.active[0], queue)
		if err != nil {
			return err
		}
		spare = slices.DeleteFunc(spare, func(g int) bool { return g == group })
	}
	for group := 1; group <= d.plan.groups; group++ {
		brokers := []string{"b1", "b2", "b3"}
		if group == spare[0] {
			brokers = []string{"b3", "b4", "b5"}
		}
		place := func() error { return d.order("place", stage.Object{"group": group, "brokers": brokers}) }
		if err := errors.Join(d.await("a group's placement", place), d.await("its replicas", d.checkMoves)); err != nil {
			return err
		}
	}
	err := d.awaitStandbys()
	d.active[3].burn()
	d.active[4].burn()
	d.wait(6 * time.Second)
	return err
}

// checkAdvice demands that each command names the way out.
func (d *disaster) checkAdvice() error {
	const wayOut = "--abandon-site"
	return errors.Join(
		expectRefusal("a switch", d.order("switch", stage.Object{}), wayOut),
		expectRefusal("a removal", d.order("remove", stage.Object{"broker": "b5"}), wayOut),
		expectRefusal("a forced promotion", d.promoteAs(d.standby[0], apitypes.PromoteRequest{Force: true}), wayOut),
		expectRefusal("an early abandonment", d.promoteAs(d.standby[0], apitypes.PromoteRequest{AbandonSite: true}), wayOut+" in"))
}

// abandonSite lets the clients work until the site stops by itself.
func (d *disaster) abandonSite() error {
	err := d.await("the promotion", func() error { return d.promoteAs(d.standby[0], apitypes.PromoteRequest{AbandonSite: true}) })
	d.wait(time.Second)
	d.isOver.Store(true)
	if i := slices.IndexFunc(d.active, (*host).serves); i >= 0 {
		return errors.Join(err, fmt.Errorf("BROKEN PROMISE: %s serves beside the promoted site", d.active[i].Name))
	}
	return err
}

func TestASlowBrokerNeitherStopsTheStandbyNorStallsAPublisher(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 1, func(d *disaster) []func() error {
			return []func() error{d.slowOneBroker, d.loseSite, d.promote, d.judge}
		})
	})
}

// slowOneBroker puts a leader 300 ms away, and publishes to a group of another.
func (d *disaster) slowOneBroker() error {
	d.World.EndStalls()
	d.wait(time.Second) // The stalled messages arrive.
	v, err := d.status(d.active[0])
	group, asking := d.groupOf(d.active[0], "history")
	if err := errors.Join(err, asking); err != nil {
		return err
	}
	healthy := d.hostNamed(v.Groups[group].Leader)
	slow := slices.IndexFunc(v.Groups[1:], func(g apitypes.ClusterGroup) bool { return g.Leader != healthy.Name })
	slowLinks(600 * time.Millisecond).begin(d.hostNamed(v.Groups[1+slow].Leader))
	return d.withChannel(healthy, func(channel *amqp091.Channel) error {
		for end := d.World.Now() + 12*time.Second; d.World.Now() < end; d.wait(50 * time.Millisecond) {
			began := time.Now()
			if err := d.publishOne(channel, "history"); err != nil {
				return err
			}
			if took := time.Since(began); took > 100*time.Millisecond {
				return fmt.Errorf("BROKEN PROMISE: a healthy group's publisher has waited %v", took)
			}
			if v, err := d.status(d.standby[0]); err != nil || v.Standbys[0].Lags(5*time.Second) {
				return fmt.Errorf("BROKEN PROMISE: the standby is at %+v (error: %v), want a lag below 5s", v.Standbys, err)
			}
		}
		return nil
	})
}

// playQuietSites plays a scene without the clients of a disaster.
func playQuietSites(t *testing.T, standbys int, scene func(*disaster) []func() error) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playScene(t, seed, sitesPlan(standbys), func(r *run) {
			d := &disaster{sites: newSites(r, standbys, 0)}
			r.playPhases(append([]func() error{r.prepare, d.declare, d.startStandbys}, scene(d)...)...)
		})
	})
}

func TestAFullStandbyFollowsAgainOnceTheBacklogIsGone(t *testing.T) {
	playQuietSites(t, 1, func(d *disaster) []func() error {
		return []func() error{d.fillStandby, d.consumeBacklog, d.awaitFreeStandby, d.loseSite, d.promote, d.judge}
	})
}

func (d *disaster) fillStandby() error {
	disk, _ := d.standby[0].now()
	disk.SetFree(diskFreeLimit + 1<<20)
	err := d.fill("history", 1)
	for range 20 {
		err = errors.Join(err, d.fill("work", 100))
		d.wait(300 * time.Millisecond)
	}
	d.wait(6 * time.Second)
	v, asking := d.status(d.standby[0])
	if err := errors.Join(err, asking); err != nil {
		return err
	}
	if b := v.Standbys[0]; !b.Alarm.Has(apitypes.DiskAlarm) || !b.Lags(5*time.Second) {
		return fmt.Errorf("the standby is at %+v, want it to stand still with a disk alarm", b)
	}
	return nil
}

func (d *disaster) consumeBacklog() error {
	d.storesAcks = true
	return d.withChannel(d.active[0], func(channel *amqp091.Channel) error {
		deliveries, err := channel.Consume("work", "", true, false, false, false, nil)
		for _, m := range untilSilent(deliveries) {
			d.ledger.deliver(numberOf(m), true)
		}
		return err
	})
}

func (d *disaster) awaitFreeStandby() error {
	err := d.await("the end of the standby's alarm", func() error {
		if v, err := d.status(d.standby[0]); err != nil || v.Standbys[0].Alarm != apitypes.NoAlarm {
			return fmt.Errorf("it is at %+v (error: %v)", v.Standbys, err)
		}
		return nil
	})
	err = errors.Join(err, d.fill("work", 10))
	d.wait(2 * time.Second)
	d.lacksNothing = disasterQueues
	return errors.Join(err, d.awaitStandbys())
}

func TestEmptyFoundersAtTheOldAddressesServeNobody(t *testing.T) {
	for name, comeBack := range map[string]func(*disaster) error{
		"three": func(d *disaster) error { return d.expectNoService(d.active) },
		"one": func(d *disaster) error {
			d.active[0].listed.Store(1)
			return d.expectNoService(d.active[:1])
		},
		"unseen": (*disaster).foundUnseen,
	} {
		t.Run(name, func(t *testing.T) {
			playQuietSites(t, 1, func(d *disaster) []func() error {
				return []func() error{d.loseSite, d.promote, func() error { return comeBack(d) }}
			})
		})
	}
}

func (d *disaster) startEmpty(hosts []*host) {
	for _, h := range hosts {
		h.insertDisk()
		h.isReplaced.Store(true)
		h.removed.Store(false)
		h.switchOn()
	}
}

func (d *disaster) expectNoService(hosts []*host) error {
	d.startEmpty(hosts)
	for end := d.World.Now() + 15*time.Second; d.World.Now() < end; d.wait(20 * time.Millisecond) {
		if i := slices.IndexFunc(hosts, (*host).serves); i >= 0 {
			return fmt.Errorf("BROKEN PROMISE: %s serves beside the promoted site", hosts[i].Name)
		}
	}
	if i := slices.IndexFunc(hosts, func(h *host) bool { return !h.removed.Load() }); i >= 0 {
		return fmt.Errorf("%s still runs, want it to stop and say why", hosts[i].Name)
	}
	return nil
}

// foundUnseen lets the old machines found a cluster while the line is cut.
func (d *disaster) foundUnseen() error {
	d.eachLine(d.World.Cut)
	d.startEmpty(d.active)
	if err := d.await("the second cluster", func() error { return d.readiness(d.active[0]) }); err != nil {
		return err
	}
	return d.meetOldSite()
}

func TestASecondStandbyWithLittleRoomBlocksNoPublisher(t *testing.T) {
	playQuietSites(t, 2, func(d *disaster) []func() error {
		return []func() error{d.crowdSecondStandby, d.loseSite, d.promote, d.checkUnblocked, d.makeRoom, d.judge}
	})
}

// crowdSecondStandby leaves that standby room for only half of its data.
func (d *disaster) crowdSecondStandby() error {
	err := d.fill("moving", 1000)
	d.wait(2 * time.Second)
	disk, _ := d.standby[1].now()
	disk.SetFree(diskFreeLimit + 500<<10)
	return errors.Join(err, d.awaitStandbys())
}

func (d *disaster) checkUnblocked() error {
	d.wait(20 * time.Second)
	v, err := d.status(d.standby[0])
	if i := slices.IndexFunc(v.Brokers, func(b apitypes.Broker) bool { return b.Alarm != apitypes.NoAlarm }); i >= 0 {
		return fmt.Errorf("BROKEN PROMISE: %s blocks the promoted site's publishers: %s", v.Brokers[i].Name, v.Brokers[i].Alarm)
	}
	return errors.Join(err, expectRefusal("the second standby's probe", d.readiness(d.standby[1]), "delete that directory"))
}

// makeRoom follows the second standby's advice.
func (d *disaster) makeRoom() error {
	disk, _ := d.standby[1].now()
	mount := disk.Mount()
	defer mount.Detach()
	if err := removeTree(mount, asideOf(mount)); err != nil {
		return err
	}
	return d.await("the second standby to join", func() error { return d.readiness(d.standby[1]) })
}

// asideOf returns the directory with a former standby's data, or "".
func asideOf(system files.System) string {
	children, _ := system.ReadDir("/data") // Without it, there is none.
	for _, child := range children {
		if strings.HasPrefix(child.Name(), "before-") {
			return "/data/" + child.Name()
		}
	}
	return ""
}

func removeTree(system files.System, path string) (err error) {
	children, _ := system.ReadDir(path) // A file has none.
	for _, child := range children {
		err = errors.Join(err, removeTree(system, path+"/"+child.Name()))
	}
	return errors.Join(err, system.Remove(path))
}

func TestASwitchGoesOnWithAStandbyThatHasLostItsDisk(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playDisaster(t, seed, 1, func(d *disaster) []func() error {
			o := &rescue{disaster: d, serving: d.standby[0]}
			startEmpty := func() error {
				o.serving.insertDisk()
				o.serving.removed.Store(false)
				o.serving.switchOn()
				return d.await("the empty standby to serve", func() error { return d.readiness(o.serving) })
			}
			return []func() error{d.beginSwitch, d.loseStandbyAtOnce, startEmpty, d.awaitSwitch, o.checkOneSite, o.judge}
		})
	})
}

func TestASwitchThatHasLostItsNewSiteForGoodNamesTheWayOut(t *testing.T) {
	playQuietSites(t, 1, func(d *disaster) []func() error {
		return []func() error{d.beginSwitch, d.loseNewLeader, d.checkStuckSwitch}
	})
}

// loseNewLeader burns the new site once it leads a queue group, and so belongs to that group's majority.
func (d *disaster) loseNewLeader() error {
	h := d.standby[0]
	for end := d.World.Now() + time.Minute; d.World.Now() < end; d.wait(5 * time.Millisecond) {
		v, _ := d.status(d.active[0]) // After an error, it has no groups.
		hasMoved := func(g apitypes.ClusterGroup) bool { return g.ID > 0 && g.Leader == h.Name && g.Rebalance == nil }
		if slices.ContainsFunc(v.Groups, hasMoved) {
			h.burn()
			d.wait(10 * time.Second)
			return nil
		}
	}
	return errors.New("the new site has never led a group")
}

func (d *disaster) checkStuckSwitch() error {
	lost := d.standby[0].Name
	v, err := d.status(d.active[0])
	if slices.ContainsFunc(v.Groups, func(g apitypes.ClusterGroup) bool { return g.Leader == lost }) {
		return fmt.Errorf("the status names the lost %s as a leader: %+v", lost, v.Groups)
	}
	promotion := d.APIAt(d.active[0].Broker, http.MethodPost, "cluster/promote", stage.Object{}, nil)
	return errors.Join(err,
		expectRefusal("the removal", d.order("remove", stage.Object{"broker": lost}), "if they are lost for good"), // It may name a promotion first.
		expectRefusal("a promotion", promotion, "mirrormq recover"))
}

// Regression: if the new site was lost in a switch's last second, a broker that was a standby by then named no way out.
func TestARemovalAtAStandbyWithoutAMajorityNamesTheWayOut(t *testing.T) {
	playQuietSites(t, 1, func(d *disaster) []func() error {
		return []func() error{do((*host).burn, d.active...), d.checkRemovalAtStandby}
	})
}

func (d *disaster) checkRemovalAtStandby() error {
	d.wait(10 * time.Second)
	removal := d.APIAt(d.standby[0].Broker, http.MethodPost, "cluster/remove", stage.Object{"broker": d.active[0].Name}, nil)
	return errors.Join(
		expectRefusal("the removal", removal, "if they are lost for good, run mirrormq promote"),
		expectRefusal("the removal", removal, `"kind":"no_majority"`))
}
