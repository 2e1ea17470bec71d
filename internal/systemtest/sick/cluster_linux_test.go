package sick

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/fusedisk"
	"github.com/mirrormq/mirrormq/internal/systemtest/hosts"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	brokers = 3
	// victim is the index of the broker that gets the faults.
	victim = 2
	// healthyFlush is the time of a flush on a good disk.
	healthyFlush = time.Millisecond
)

// The victim's roles.
const (
	leader = "leader"
	mirror = "mirror"
)

// cluster is three brokers of any product.
type cluster struct {
	*launch.Cluster
	disks []*fusedisk.Disk // nil if the brokers use the machine's disk
}

func nameOf(broker int) string { return fmt.Sprint("b", broker+1) }

// leaderIn returns the broker that leads if the victim has the given role.
func leaderIn(role string) int {
	if role == leader {
		return victim
	}
	return 0
}

func mirrorMQ(t *testing.T) launch.Program { return launch.MirrorMQ{Binary: systemtest.Binary(t)} }

// start starts three brokers, each with the command prefix that "enter" returns for it.
func start(t *testing.T, program launch.Program, config launch.Config, enter func(broker int) []string) *cluster {
	t.Helper()
	started := 0
	config.Enter = func() []string {
		started++
		return enter(started - 1)
	}
	c := &cluster{Cluster: systemtest.StartCluster(t, program, config, brokers)}
	t.Cleanup(func() {
		for _, disk := range c.disks {
			disk.Resume() // Otherwise its broker can't be killed.
		}
		if t.Failed() {
			c.logOutput(t)
		}
	})
	return c
}

// logOutput shows each broker's last lines, without the many about clients that come and go.
func (c *cluster) logOutput(t *testing.T) {
	isAboutClient := func(line string) bool { return strings.Contains(line, " connection=") }
	for i, b := range c.Brokers {
		lines := slices.DeleteFunc(strings.Split(b.Tail(8<<20), "\n"), isAboutClient)
		t.Logf("the last output of %s:\n%s", nameOf(i), strings.Join(lines[max(len(lines)-15, 0):], "\n"))
	}
}

// startOnDisks gives each broker a disk of its own, and marks the victim's connections.
func startOnDisks(t *testing.T, program launch.Program, config launch.Config, variables ...string) *cluster {
	t.Helper()
	// Each disk's goroutine blocks in system calls. With few processors, the clients would wait for Go to notice that.
	runtime.GOMAXPROCS(runtime.NumCPU() + 2*brokers)
	config.Dir = t.TempDir()
	var disks []*fusedisk.Disk
	for i := range brokers {
		disk, err := fusedisk.New(filepath.Join(config.Dir, nameOf(i)+".image"))
		if err != nil {
			testsupport.Impossible(t, err.Error())
		}
		t.Cleanup(func() { testsupport.Must(t, disk.Close()) })
		disk.SetFlush(healthyFlush)
		disks = append(disks, disk)
	}
	c := start(t, program, config, func(broker int) []string {
		data := launch.Config{Dir: filepath.Join(config.Dir, nameOf(broker))}.DataDir()
		words := slices.Concat(disks[broker].Enter(data), []string{"env"}, variables)
		if broker == victim {
			words = append(words, hosts.Marked()...)
		}
		return words
	})
	c.disks = disks
	return c
}

// healthyURLs returns the URLs of all brokers but the victim.
func (c *cluster) healthyURLs() []string { return slices.Delete(c.URLs(), victim, victim+1) }

// The remaining methods work only for MirrorMQ.

func (c *cluster) api(broker int) systemtest.API {
	return systemtest.API{URL: c.Brokers[broker].HTTPURL()}
}

// view returns the cluster as one broker sees it.
func (c *cluster) view(ctx context.Context, broker int) (view apitypes.Cluster, err error) {
	err = c.api(broker).Get(ctx, "/api/cluster", &view)
	return view, err
}

// awaitLeaders waits until all brokers see the wanted leader in each group. It calls "wrong" for each other leader.
func (c *cluster) awaitLeaders(t *testing.T, wanted func(apitypes.ClusterGroup) string, wrong func(apitypes.ClusterGroup) error) {
	t.Helper()
	wait.Until(t, "the groups' leaders", func() error {
		for broker := range brokers {
			view, err := c.view(t.Context(), broker)
			if err != nil {
				return err
			}
			for _, g := range view.Groups {
				if g.Leader != wanted(g) {
					return fmt.Errorf("%q leads group %d, want %s (%v)", g.Leader, g.ID, wanted(g), wrong(g))
				}
			}
		}
		return nil
	})
}

// awaitBalance waits until the preferred brokers lead. From then on, a healthy cluster changes no leader.
func (c *cluster) awaitBalance(t *testing.T) {
	t.Helper()
	c.awaitLeaders(t, preferred, func(apitypes.ClusterGroup) error { return nil })
}

func preferred(g apitypes.ClusterGroup) string { return g.Preferred }

// lead gives all groups to one broker. It first gives each group to its preferred leader, because the
// cluster leaves only a transferred group with another one.
func (c *cluster) lead(t *testing.T, broker int) {
	t.Helper()
	for _, to := range []func(apitypes.ClusterGroup) string{preferred, func(apitypes.ClusterGroup) string { return nameOf(broker) }} {
		c.awaitLeaders(t, to, func(g apitypes.ClusterGroup) error {
			return c.api(0).Call(t.Context(), "POST", "/api/cluster/transfer", map[string]any{"group": g.ID, "to": to(g)}, nil)
		})
	}
}
