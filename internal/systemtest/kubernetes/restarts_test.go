package kubernetes

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/pods"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	released = flag.String("released", "", "`folder` with the source of the release to upgrade from")
	maxPause = flag.Duration("max-pause", 1500*time.Millisecond, "the longest pause of confirms that an eviction may cause")
)

// startManifest starts three brokers from the plain manifest, and their clients.
func startManifest(t *testing.T) *load {
	s := newSite(t)
	s.follow("The plain manifest", 0)
	return s.startLoad(3)
}

// This test measures time, so no other runs beside it.
func TestEvictionsAtTheBudgetsPace(t *testing.T) {
	l := startManifest(t)
	l.note("the first publishes waited for up to %v", l.takePause())
	for _, pod := range []int{0, 1, 2, 0} {
		l.write("eviction.json", fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, podName(pod)))
		l.run(fmt.Sprintf(`until kubectl create --raw /api/v1/namespaces/%s/pods/%s/eviction -f eviction.json; do
			kubectl wait --for jsonpath={.status.disruptionsAllowed}=1 pdb/mirrormq --timeout %v
		done
		kubectl wait --for jsonpath={.status.disruptionsAllowed}=1 pdb/mirrormq --timeout %[3]v`, l.namespace, podName(pod), patience))
		l.expectShortPause("the eviction of " + podName(pod))
	}
	l.settle(3)
	l.expectShortPause("the last pod's return")
	l.finish()
}

func (l *load) expectShortPause(cause string) {
	l.t.Helper()
	pause := l.takePause()
	l.note("%s paused confirms for %v", cause, pause)
	if pause.length > *maxPause {
		l.t.Errorf("%s paused confirms for %v, want at most %v", cause, pause, *maxPause)
	}
}

func TestTheFirstStart(t *testing.T) {
	t.Parallel()
	l := startManifest(t)
	if restarts := l.run("kubectl get pods -o jsonpath={..restartCount}"); restarts != "0 0 0" {
		t.Errorf("the pods have restarted %s times, want never", restarts)
	}
	l.finish()
}

// newReleasedSite is like newNamedSite, but the site has the files of the last release.
func newReleasedSite(t *testing.T, name string) *site {
	systemtest.Suite(t)
	if *released == "" {
		testsupport.Impossible(t, "this clone has no history")
	}
	s := newNamedSite(t, name)
	s.copyPackaging(*released)
	return s
}

func (s *site) expectNewImage() {
	s.t.Helper()
	if images := s.run("kubectl get pods -o jsonpath={..containers[0].image}"); strings.Count(images, ":new") != 3 {
		s.t.Errorf("the pods run %s, want the new image", images)
	}
}

func TestAnUpgradeFromTheLastRelease(t *testing.T) {
	t.Parallel()
	s := newReleasedSite(t, "mirrormq")
	s.follow("The plain manifest", 0, "$TAG", "released")
	l := s.startLoad(3)
	s.copyPackaging(root)
	s.follow("The plain manifest", 0)
	l.settle(3)
	l.note("the upgrade paused confirms for %v", l.takePause())
	s.expectNewImage()
	s.follow("Growing", 0)
	l.settle(5)
	l.finish()
}

func TestARollingUpdate(t *testing.T) {
	t.Parallel()
	l := startManifest(t)
	l.run("kubectl rollout restart statefulset/mirrormq; kubectl rollout status statefulset/mirrormq")
	l.settle(3)
	l.note("the update paused confirms for %v", l.takePause())
	l.finish()
}

func TestAllPodsDeleted(t *testing.T) {
	t.Parallel()
	l := startManifest(t)
	l.run("kubectl delete pods --all")
	l.settle(3)
	l.finish()
}

// growFromOne starts one broker and its clients, and scales the StatefulSet to three.
func growFromOne(t *testing.T) *load {
	s := newSite(t)
	s.run(`sed -i -E 's/(replicas: |--cluster-size=)3/\11/' ` + pods.Manifests)
	s.follow("The plain manifest", 0)
	l := s.startLoad(1)
	s.follow("Growing", 0, "replicas 5", "replicas 3")
	l.settle(3)
	return l
}

func TestGrowingAndShrinkingTheManifest(t *testing.T) {
	t.Parallel()
	l := growFromOne(t)
	l.follow("Growing", 0)
	l.settle(5)
	l.follow("Shrinking", 0)
	l.settle(3)
	l.finish()
}
