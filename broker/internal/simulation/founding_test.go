package simulation

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// outwait outlasts the patience of a majority of founders.
const outwait = 15 * time.Second

// playFounding plays steps with three listed brokers, which are still switched off.
func playFounding(t *testing.T, seed uint64, rule string, steps func(*run) []func() error) {
	p := plan{founders: 3, founding: rule, groups: 1, publishTimeout: 30 * time.Second, syncTime: 8 * time.Millisecond}
	playScene(t, seed, p, func(r *run) { r.playPhases(steps(r)...) })
}

// do makes a step that acts on each of the hosts.
func do(act func(*host), hosts ...*host) func() error {
	return func() error {
		for _, h := range hosts {
			act(h)
		}
		return nil
	}
}

func (h *host) wipe() {
	h.losePower()
	h.insertDisk()
}

func (h *host) restartWithFullList() {
	h.listed.Store(0)
	h.kill()
}

func (r *run) hide(h *host) {
	for _, other := range r.hosts {
		if other != h {
			r.World.Cut(h.Host, other.Host)
		}
	}
}

func (r *run) reveal(h *host) {
	for _, other := range r.hosts {
		if other != h {
			r.World.Heal(h.Host, other.Host)
		}
	}
}

func (r *run) awaitHealth() error { return r.await("a healthy cluster", r.checkHealth) }

// mark declares a queue, which tells the first cluster from any later one.
func (r *run) mark() error {
	return r.APIAt(r.hosts[0].Broker, http.MethodPut, "queues/%2F/mark", stage.Object{"durable": true}, nil)
}

func (r *run) awaitMarks() error {
	return r.await("the first cluster's queue at all brokers", func() error {
		err := r.checkHealth()
		for _, h := range r.hosts {
			err = errors.Join(err, r.APIAt(h.Broker, http.MethodGet, "queues/%2F/mark", nil, nil))
		}
		return err
	})
}

// keepWaiting demands that the hosts become neither ready nor open for messages.
func (r *run) keepWaiting(hosts ...*host) func() error {
	return func() error {
		r.wait(outwait)
		for _, h := range hosts {
			if socket, err := r.DialAt(h.Broker, stage.AMQP); err == nil {
				socket.Close()
				return fmt.Errorf("%s accepts connections (ready: %v), want it to wait", h.Name, h.serves())
			}
		}
		return nil
	}
}

func (r *run) awaitServing(h *host) func() error {
	return func() error {
		return r.await(h.Name+" to serve", func() error {
			if !h.serves() {
				return errors.New("it waits")
			}
			return nil
		})
	}
}

func (r *run) awaitView(at, of *host, holds func(apitypes.Broker) bool) func() error {
	return func() error {
		return r.await(at.Name+"'s verdict on "+of.Name, func() error {
			status, err := r.status(at)
			if err == nil && !slices.ContainsFunc(status.Brokers, func(b apitypes.Broker) bool { return b.Name == of.Name && holds(b) }) {
				err = fmt.Errorf("it sees %+v", status.Brokers)
			}
			return err
		})
	}
}

func (r *run) replace(h *host) { r.insist("replace", stage.Object{"broker": h.Name}, h.serves) }

func TestTwoLostDisksFoundNoSecondCluster(t *testing.T) {
	testsupport.Long(t)
	for _, c := range []struct{ rule, survivor string }{{"", "cut"}, {"", "paused"}, {"all", "down"}, {"majority", "late"}} {
		t.Run(c.rule+" "+c.survivor, func(t *testing.T) {
			playFounding(t, 1, c.rule, func(r *run) []func() error {
				survivor, lost := r.hosts[0], r.hosts[1:]
				var mend func(*host)
				return []func() error{
					do((*host).switchOn, r.hosts...), r.awaitHealth,
					do(func(h *host) { mend = r.silence(h, c.survivor) }, survivor),
					do((*host).wipe, lost...), r.keepWaiting(lost...),
					do(func(h *host) { mend(h) }, survivor), r.keepWaiting(lost...),
					r.awaitView(survivor, lost[0], func(b apitypes.Broker) bool { return b.DataLost }),
				}
			})
		})
	}
}

func (r *run) silence(h *host, how string) (mend func(*host)) {
	_, l := h.now()
	switch how {
	case "cut":
		r.hide(h)
		return r.reveal
	case "paused":
		l.process.Pause()
		return func(*host) { l.process.Resume() }
	case "late":
		h.stayDown(5 * time.Second)
	default:
		h.stayDown(outwait)
	}
	h.kill()
	return func(*host) {}
}

func TestAFirstStartSaysWhomItWaitsFor(t *testing.T) {
	playFounding(t, 1, "", func(r *run) []func() error {
		first := r.hosts[0]
		expect := func(missing string) func() error {
			return func() error {
				got := r.probe(first, "/readyz")
				if !strings.Contains(got, "founds no cluster without "+missing+";") || !strings.Contains(got, "--founders majority") {
					return fmt.Errorf("/readyz answers %q, want it to name %s, and the way to go on", got, missing)
				}
				return nil
			}
		}
		return []func() error{
			do((*host).switchOn, first), r.keepWaiting(first), expect("b2, b3"),
			do((*host).switchOn, r.hosts[1]), r.keepWaiting(r.hosts[:2]...), expect("b3"),
			do((*host).switchOn, r.hosts[2]), r.awaitHealth,
		}
	})
}

func TestAMajorityFoundsAClusterThatTheLastBrokerEnters(t *testing.T) {
	playFounding(t, 1, "majority", func(r *run) []func() error {
		return []func() error{
			do((*host).switchOn, r.hosts[:2]...), r.awaitServing(r.hosts[0]), r.mark,
			do((*host).switchOn, r.hosts[2]), r.awaitMarks,
		}
	})
}

// Otherwise they would hand their groups over ten seconds later, when clients are already at work.
func TestANewClusterElectsItsPreferredLeadersFirst(t *testing.T) {
	for seed := range uint64(10) {
		p := plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: 8 * time.Millisecond}
		playScene(t, seed+1, p, func(r *run) {
			r.playPhases(do((*host).switchOn, r.hosts...), r.awaitHealth, func() error {
				status, err := r.status(r.hosts[0])
				for _, g := range status.Groups {
					if g.Leader != g.Preferred {
						err = errors.Join(err, fmt.Errorf("%q leads a group that prefers %s", g.Leader, g.Preferred))
					}
				}
				return err
			})
		})
	}
}

func TestAllFoundersWaitWhileTwoAreCutApart(t *testing.T) {
	playFounding(t, 1, "", func(r *run) []func() error {
		r.World.Cut(r.hosts[1].Host, r.hosts[2].Host)
		heal := func(h *host) { r.World.Heal(r.hosts[1].Host, h.Host) }
		return []func() error{do((*host).switchOn, r.hosts...), r.keepWaiting(r.hosts...), do(heal, r.hosts[2]), r.awaitHealth}
	})
}

func TestTwoClustersWithOneListRefuseEachOther(t *testing.T) {
	playFounding(t, 1, "majority", func(r *run) []func() error {
		old, pair := r.hosts[0], r.hosts[1:]
		isRefused := func(b apitypes.Broker) bool { return b.OtherCluster && !b.Running }
		return []func() error{
			do((*host).switchOn, r.hosts...), r.awaitHealth,
			do(r.hide, old), do((*host).wipe, pair...), r.awaitServing(pair[0]),
			do(r.reveal, old), r.awaitView(old, pair[0], isRefused), r.awaitView(pair[0], old, isRefused),
			do((*host).wipe, old), r.keepWaiting(old), do(r.replace, old), r.awaitHealth,
		}
	})
}

func TestASecondClusterIsFoundBesideOneThatWasStandalone(t *testing.T) {
	playFounding(t, 1, "majority", func(r *run) []func() error {
		old, pair := r.hosts[0], r.hosts[1:]
		old.listed.Store(-1)
		isRefused := func(b apitypes.Broker) bool { return b.OtherCluster && !b.Running }
		isDown := func(b apitypes.Broker) bool { return !b.OtherCluster && !b.Running }
		return []func() error{
			do((*host).switchOn, old), r.awaitHealth, r.mark,
			do((*host).restartWithFullList, old), do((*host).switchOn, pair...), r.awaitMarks,
			do(r.hide, old), do((*host).wipe, pair...), r.awaitServing(pair[0]),
			do(r.reveal, old), r.awaitView(old, pair[0], isRefused), r.awaitView(pair[0], old, isRefused),
			do(r.hide, old), r.awaitView(pair[0], old, isDown),
		}
	})
}

func TestALongerListGrowsOneBroker(t *testing.T) {
	testsupport.Long(t)
	for name, listed := range map[string]int{"standalone": -1, "a list of one": 1} {
		t.Run(name, func(t *testing.T) {
			playFounding(t, 1, "", func(r *run) []func() error {
				first, added := r.hosts[0], r.hosts[1:]
				first.listed.Store(int64(listed))
				return []func() error{
					do((*host).switchOn, first), r.awaitHealth, r.mark,
					do(r.hide, first), do((*host).switchOn, added...), r.keepWaiting(added...),
					do((*host).restartWithFullList, first), do(r.reveal, first), r.awaitMarks,
					func() error { return r.await("the replicas to spread", r.checkMoves) },
					do((*host).wipe, first), r.keepWaiting(first), do(r.replace, first), r.awaitMarks,
				}
			})
		})
	}
}

func TestAMajorityJoinsARunningBrokerWithAShorterList(t *testing.T) {
	playFounding(t, 1, "majority", func(r *run) []func() error {
		r.hosts[0].listed.Store(1)
		return []func() error{do((*host).switchOn, r.hosts[0]), r.awaitHealth, r.mark, do((*host).switchOn, r.hosts[1:]...), r.awaitMarks}
	})
}

func TestAMajorityJoinsABrokerThatRestartsWithALongerList(t *testing.T) {
	for name, listed := range map[string]int{"standalone": -1, "a list of one": 1} {
		t.Run(name, func(t *testing.T) {
			playFounding(t, 1, "majority", func(r *run) []func() error {
				first := r.hosts[0]
				first.listed.Store(int64(listed))
				return []func() error{
					do((*host).switchOn, first), r.awaitHealth, r.mark,
					do((*host).restartWithFullList, first), do((*host).switchOn, r.hosts[1:]...), r.awaitMarks,
				}
			})
		})
	}
}

func TestAStandaloneBrokerOpensBeforeAnEmptyMajorityFounds(t *testing.T) {
	p := plan{founders: 5, founding: "majority", groups: 1, publishTimeout: 30 * time.Second, syncTime: 8 * time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		first, majority, last := r.hosts[0], r.hosts[1:4], r.hosts[4]
		first.listed.Store(-1)
		r.playPhases(
			do((*host).switchOn, first), r.awaitHealth, r.mark,
			do((*host).restartWithFullList, first), do((*host).switchOn, majority...), r.awaitServing(majority[0]),
			do((*host).switchOn, last), r.awaitMarks,
		)
	})
}

func TestTwoStandaloneBrokersDoNotBothOpen(t *testing.T) {
	playFounding(t, 1, "", func(r *run) []func() error {
		both := r.hosts[:2]
		return []func() error{
			do(func(h *host) { h.listed.Store(-1) }, both...), do((*host).switchOn, both...), r.awaitHealth, r.mark,
			do(func(h *host) { h.listed.Store(0) }, both...), do((*host).kill, both...), do((*host).switchOn, r.hosts[2]),
			r.keepWaiting(r.hosts...), do((*host).wipe, both[1]), r.awaitMarks,
		}
	})
}

// The first broker to serve keeps its disk. The others lose theirs at that moment.
func TestFoundingUnderFaultsMakesOneCluster(t *testing.T) {
	for seed := range max(*seeds, 3) {
		t.Run(fmt.Sprint(seed+1), func(t *testing.T) {
			if seed > 0 {
				skipInPart(t)
			}
			playFounding(t, seed+1, "", func(r *run) []func() error {
				return []func() error{do((*host).switchOn, r.hosts...), r.disturbFounding}
			})
		})
	}
}

func (r *run) disturbFounding() error {
	for range 4 {
		r.Rest(0, 60*time.Millisecond)
		b := r.blowAt(r.anyHost())
		r.faulting.Go(stage.Pick(r.Actor, []func(){b.cutPower, b.pause, b.cutPair}))
	}
	first := -1
	for end := r.World.Now() + patience; first < 0; first = slices.IndexFunc(r.hosts, (*host).serves) {
		if r.World.Now() > end {
			return errors.New("no broker serves, want a cluster after the faults")
		}
		r.wait(10 * time.Millisecond)
	}
	r.blowAt(r.hosts[first]).cutPower()
	lost := slices.Delete(slices.Clone(r.hosts), first, first+1)
	for _, h := range lost {
		h.wipe()
	}
	r.wait(outwait) // The brokers may still be down.
	return r.keepWaiting(lost...)()
}

func TestAStartEndsOnlyWithDirectConnections(t *testing.T) {
	playFounding(t, 1, "", func(r *run) []func() error {
		h, other := r.hosts[0], r.hosts[1]
		expect := func(want string) func() error {
			return func() error {
				r.wait(5 * time.Second)
				if got := r.probe(h, "/startedz"); !strings.Contains(got, want) {
					return fmt.Errorf("/startedz answers %q, want %q", got, want)
				}
				return nil
			}
		}
		return []func() error{
			do((*host).switchOn, r.hosts...), r.awaitHealth,
			do(func(h *host) { r.World.Cut(h.Host, other.Host) }, h), do((*host).kill, h), r.awaitServing(h),
			expect("no direct connection to b2"),
			do(func(h *host) { r.World.Heal(h.Host, other.Host) }, h), expect("200 OK"),
			do(r.hide, other), do((*host).kill, h), r.awaitServing(h), expect("200 OK"),
		}
	})
}

// probe returns the whole answer to a GET, or the error's text.
func (r *run) probe(h *host, path string) string {
	socket, err := r.DialAt(h.Broker, stage.HTTP)
	if err != nil {
		return err.Error()
	}
	defer socket.Close()
	fmt.Fprintf(socket, "GET %s HTTP/1.0\r\n\r\n", path)
	answer, _ := io.ReadAll(socket) // The caller compares the text.
	return string(answer)
}
