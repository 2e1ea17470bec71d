package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// foundingTime is how long two empty pods are left alone. With --founders majority, they would found a
// cluster after 10 s.
const foundingTime = 15 * time.Second

func TestOneLostVolume(t *testing.T) {
	t.Parallel()
	l := startManifest(t)
	l.loseVolume(2)
	l.finish()
}

// The first pod still has --cluster-size=1, so only the headless Service tells it of the others.
func TestOneLostVolumeAfterGrowingFromOne(t *testing.T) {
	t.Parallel()
	l := growFromOne(t)
	l.loseVolume(0)
	l.finish()
}

func (l *load) loseVolume(pod int) {
	l.run(fmt.Sprintf("kubectl delete pvc/data-%s pod/%[1]s", podName(pod)))
	l.awaitRefusal(pod, "mirrormq replace")
	l.awaitConfirms(0)
	other := (pod + 1) % 3
	l.awaitView(other, func(view apitypes.Cluster) error {
		if !slices.ContainsFunc(view.Brokers, func(b apitypes.Broker) bool { return b.Name == podName(pod) && b.DataLost }) {
			return fmt.Errorf("it doesn't show %s without its data", podName(pod))
		}
		return nil
	})
	l.follow("A lost volume", 0, "mirrormq-2", podName(pod), "mirrormq-0", podName(other))
	l.settle(3)
}

// Five clusters lose two volumes twice: as they were founded, and again after their recovery.
func TestTwoLostVolumes(t *testing.T) {
	t.Parallel()
	for cluster := range 5 {
		t.Run(fmt.Sprint(cluster), func(t *testing.T) {
			t.Parallel()
			l := startManifest(t)
			for round := cluster; round < cluster+2; round++ {
				l.loseTwoVolumes(round%3, round%2 == 0)
			}
			l.finish()
		})
	}
}

// loseTwoVolumes deletes all pods and the volumes of all but one, and recovers from that one. If isLate is
// set, the empty pods first run without it.
func (l *load) loseTwoVolumes(survivor int, isLate bool) {
	a, b := (survivor+1)%3, (survivor+2)%3
	name := l.clusterName()
	excuse := l.mark()
	l.awaitCaughtUp(survivor)
	// Kubernetes stops a deleted pod that has a finalizer, but doesn't replace it.
	setFinalizers := "kubectl patch pod " + podName(survivor) + ` --type merge -p '{"metadata": {"finalizers": [%s]}}'`
	if isLate {
		l.run(fmt.Sprintf(setFinalizers, `"example.com/late"`))
	}
	l.run(fmt.Sprintf("kubectl delete --wait=false pod/%s; kubectl delete pvc/data-%s pvc/data-%s pod/%[2]s pod/%[3]s",
		podName(survivor), podName(a), podName(b)))
	if isLate {
		l.awaitRefusal(a, "founds no cluster without "+podName(survivor)+";")
		l.awaitRefusal(b, "founds no cluster without "+podName(survivor)+";")
		l.expectUnready(foundingTime)
		l.run(fmt.Sprintf(setFinalizers, ""))
	}
	// The pods give the first reason in a cluster that they have founded, and the second after a recovery.
	const hasFoundCluster = "mirrormq replace|the existing cluster has not admitted it"
	l.awaitRefusal(a, hasFoundCluster)
	l.awaitRefusal(b, hasFoundCluster)
	l.expectUnready(time.Second)
	l.note("all pods wait, and %s has the data", podName(survivor))
	excuse()
	l.follow("A lost volume", 1,
		"data-mirrormq-0", "data-"+podName(survivor), "data-mirrormq-1", "data-"+podName(a), "data-mirrormq-2", "data-"+podName(b),
		"-it", "--attach", "-- recover", "-- recover --confirm "+name)
	l.settle(3)
}

// clusterName returns the text that recover asks for: the members in the order of their numbers.
func (s *site) clusterName() string {
	var names []string
	s.awaitView(0, func(view apitypes.Cluster) error {
		slices.SortFunc(view.Brokers, func(a, b apitypes.Broker) int { return cmp.Compare(a.Number, b.Number) })
		for _, b := range view.Brokers {
			if b.State != "removed" {
				names = append(names, b.Name)
			}
		}
		return nil
	})
	return strings.Join(names, ",")
}

// awaitCaughtUp waits until a pod has all entries that are committed now.
func (s *site) awaitCaughtUp(pod int) {
	committed := map[uint32]uint64{}
	for other := range 3 {
		s.awaitView(other, func(view apitypes.Cluster) error {
			for _, g := range view.Groups {
				committed[g.ID] = max(committed[g.ID], g.Commit)
			}
			return nil
		})
	}
	s.awaitView(pod, func(view apitypes.Cluster) error {
		for _, g := range view.Groups {
			if g.Applied < committed[g.ID] {
				return fmt.Errorf("group %d is at %d, want %d", g.ID, g.Applied, committed[g.ID])
			}
		}
		return nil
	})
}

// expectUnready ends the test if one of the three pods becomes ready within a time.
func (s *site) expectUnready(within time.Duration) {
	ctx, cancel := context.WithTimeout(s.t.Context(), within)
	defer cancel()
	pod := 0
	err := wait.Poll(ctx, func() error {
		pod = (pod + 1) % 3
		return s.api(pod).Get(ctx, "/readyz", nil)
	})
	if err == nil {
		s.t.Fatalf("%s is ready, although most volumes are lost", podName(pod))
	}
}
