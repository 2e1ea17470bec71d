package membership

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// sites is an active site and its standby s1, which share an external NATS.
type sites struct {
	*bt.Cluster
	standbyConfig broker.Config
	standby       *waiter
}

func named(cluster string) func(*broker.Config) {
	return func(c *broker.Config) { c.ClusterName = cluster }
}

// startSites returns once the standby can be promoted. It gives the standby another cluster name, which must not matter.
func startSites(t *testing.T, founders int) *sites {
	s := &sites{Cluster: bt.StartFormedCluster(t, founders, externalNATS(t), named("shop"))}
	config := s.Configs["b1"]
	config.Join, config.Standby, config.Fsync, config.ClusterName = []string{config.Cluster["b1"]}, true, "always", "second site"
	config.Name, config.Data, config.Cluster, config.Groups = "s1", t.TempDir(), nil, 0
	config.Backbone, config.HTTP = bt.FreeAddress(t), bt.FreeAddress(t)
	s.standbyConfig, s.standby = config, launch(s.Cluster, config)
	s.Eventually("s1 to be complete", func() bool {
		return slices.ContainsFunc(s.Status("b1").Standbys, func(b apitypes.Standby) bool { return !b.CompleteUpTo.IsZero() })
	})
	return s
}

func stopAll(c *bt.Cluster) {
	for _, name := range c.Names {
		c.Isolated[name] = true
	}
	c.Stop(c.Names...)
}

func (s *sites) promote() {
	wait.Until(s.T, "the promotion", func() error {
		status, answer := bt.Fetch(s.T, bt.Guest, "POST", "http://"+s.standbyConfig.HTTP+"/api/cluster/promote", "{}")
		if status != http.StatusOK {
			return errors.New(answer)
		}
		return nil
	})
	<-s.standby.started
	bt.Must(s.T, s.standby.err)
}

// crowd lets many silent clients compete for the requests that NATS gives to a random broker. So no broker reaches
// the promoted one by luck.
func (s *sites) crowd() {
	nc, err := nats.Connect(s.standbyConfig.NATS)
	bt.Must(s.T, err)
	s.T.Cleanup(nc.Close)
	for range 1000 {
		_, err := nc.QueueSubscribeSync("mirrormq.mirrormq.ask", "brokers")
		bt.Must(s.T, err)
	}
	bt.Must(s.T, nc.Flush())
}

// expectEnd waits until a broker has ended, during its start or later, with an error that has the text.
func (w *waiter) expectEnd(t testing.TB, text string) {
	t.Helper()
	<-w.started
	err := w.err
	wait.For(t, "a broker of the old site to stop", func() bool {
		if err == nil && len(w.broker.Failed()) > 0 {
			err = <-w.broker.Failed()
		}
		return err != nil
	})
	if !errors.Is(err, broker.ErrLost) || !strings.Contains(err.Error(), text) {
		t.Errorf("the broker has ended with %v, want an ErrLost that says %q", err, text)
	}
}

const inPlaceOfTheCluster = "in place of a cluster at this broker's address"

func TestEmptyFoundersServeNobodyBesideAPromotedSiteOnNATS(t *testing.T) {
	t.Parallel()
	for founders, want := range map[int]string{1: "s1 was promoted in place of its former cluster", 3: inPlaceOfTheCluster} {
		t.Run(fmt.Sprint(founders), func(t *testing.T) {
			t.Parallel()
			s := startSites(t, founders)
			stopAll(s.Cluster)
			s.promote()
			for name, config := range s.Configs {
				config.ClusterName = "renamed"
				s.Configs[name] = config
			}
			for name, w := range loseDisks(s.Cluster, s.Names) {
				<-w.started
				if w.err == nil {
					t.Fatalf("BROKEN PROMISE: %s serves clients beside the promoted site", name)
				}
				w.expectEnd(t, want)
			}
		})
	}
}

func TestAClusterThatWasFoundedUnseenStopsOnNATS(t *testing.T) {
	t.Parallel()
	s := startSites(t, 3)
	stopAll(s.Cluster)
	s.promote()
	s.standby.stop()
	founders := loseDisks(s.Cluster, s.Names)
	for _, w := range founders {
		<-w.started
		bt.Must(t, w.err)
	}
	s.crowd()
	launch(s.Cluster, s.standbyConfig)
	for _, w := range founders {
		w.expectEnd(t, inPlaceOfTheCluster)
	}
}

// The standby has never heard of b4, so it sends b4 no notice.
func TestOldBrokersWithTheirDataStopOnNATS(t *testing.T) {
	t.Parallel()
	s := startSites(t, 3)
	s.standby.stop()
	s.Join("b4")
	stopAll(s.Cluster)
	s.standby = launch(s.Cluster, s.standbyConfig)
	s.Eventually("s1 to run", func() bool { return strings.Contains(s.standby.logged(), "this broker is a standby") })
	s.promote()
	s.crowd()
	var old []*waiter
	for _, name := range s.Names {
		old = append(old, launch(s.Cluster, s.Configs[name]))
	}
	for _, w := range old {
		w.expectEnd(t, "so this site serves no more")
	}
}

// All these clusters have the lost brokers' names. Their founders listen for long enough to get two notices.
func TestAPromotedSiteStopsNoOtherClusterOnItsNATS(t *testing.T) {
	t.Parallel()
	s := startSites(t, 2)
	stopAll(s.Cluster)
	s.promote()
	lost := s.Configs["b1"]
	likeTheLostSite := func(c *broker.Config) {
		c.NATS, c.ClusterName, c.Machine.Scale.FoundingDelay = lost.NATS, lost.ClusterName, 0
		for name := range c.Cluster {
			c.Cluster[name] = lost.Cluster[name]
		}
	}
	for _, row := range []struct {
		name     string
		founders int
		differs  func(*broker.Config)
	}{
		{"another secret", 2, withSecret("that of staging")},
		{"another secret and one founder", 1, withSecret("that of staging")},
		{"other addresses", 2, func(c *broker.Config) { c.Cluster["b1"], c.Cluster["b2"] = "127.0.0.1:1", "127.0.0.1:2" }},
	} {
		t.Log("a cluster with", row.name)
		other := bt.StartFormedCluster(t, row.founders, likeTheLostSite, row.differs)
		p := bt.Confirming(t, other.Address("b1"))
		p.Declare("q", bt.DurableQueue)
		p.PublishNumbers("q", 1)
		for name, b := range other.Brokers {
			if len(b.Failed()) > 0 {
				t.Errorf("%s has stopped with %v, want it to run", name, <-b.Failed())
			}
		}
		stopAll(other)
	}
}
