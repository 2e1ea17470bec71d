package kubernetes

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// sitePair runs the releases "east" and "west" in one namespace. East begins as the active site.
type sitePair struct {
	*site
	published []string
}

// siteDomain differs from the chart's default, as it does between two Kubernetes clusters.
const siteDomain = "svc.cluster.local"

func newSitePair(t *testing.T) *sitePair {
	p := &sitePair{site: newNamedSite(t, "east")}
	values := "--set image=$REGISTRY/mirrormq:$TAG,auth.existingSecret=east,resources.limits.memory=512Mi,standby.domain=" + siteDomain
	p.run("helm install east " + chart + " " + values)
	p.run("helm install west " + chart + " " + values + "," + p.joinValue("east"))
	p.awaitRoles("east", "west")
	p.publish("east")
	p.run("helm upgrade east " + chart + " --reuse-values --set " + p.joinValue("west"))
	p.run("kubectl delete pods -l app.kubernetes.io/instance=east") // That is quicker than the roll.
	p.awaitRoles("east", "west")
	return p
}

// joinValue returns the value that names a release's pods.
func (p *sitePair) joinValue(release string) string {
	var addresses []string
	for pod := range 3 {
		addresses = append(addresses, fmt.Sprintf("%s-%d.%[1]s-brokers.%[3]s.%s:6222", release, pod, p.namespace, siteDomain))
	}
	return "'standby.join=" + strings.Join(addresses, `\,`) + "'"
}

// at runs a command of mirrormq in a pod. It lets a slow command finish: an interrupted switch goes
// on, and the former site then refuses to repeat it.
func (p *sitePair) at(pod, arguments string) (string, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	var complaints strings.Builder
	c := p.command(ctx, "kubectl exec "+pod+" -- mirrormq "+arguments)
	c.Stderr = &complaints
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("mirrormq %s at %s: %w: %s", arguments, pod, err, &complaints)
	}
	return string(out), err
}

func (p *sitePair) insist(pod, arguments string) {
	p.t.Helper()
	p.await(arguments, func() error {
		_, err := p.at(pod, arguments)
		return err
	})
}

// awaitRoles waits until one release serves, and the other, if any, is a complete standby site. All pods must be ready.
func (p *sitePair) awaitRoles(active, standby string) {
	p.t.Helper()
	began, api := time.Now(), p.api(0)
	if active != p.name {
		api.Dial = func(context.Context, string, string) (net.Conn, error) { return p.dial(active+"-0", "15672") }
	}
	p.await(active+" to be the active site", func() error {
		var view apitypes.Cluster
		if err := api.Get(p.t.Context(), "/api/cluster", &view); err != nil {
			return err
		}
		return checkRoles(view, active, standby, began)
	})
	for _, release := range []string{active, standby} {
		if release != "" {
			p.run(fmt.Sprintf("kubectl wait --for jsonpath={.status.readyReplicas}=3 statefulset/%s --timeout %v", release, patience))
		}
	}
	p.note("%s is the active site, beside %q", active, standby)
}

func checkRoles(view apitypes.Cluster, active, standby string, since time.Time) error {
	if standby != "" && len(view.Standbys) != 3 {
		return fmt.Errorf("got the standbys %+v, want three", view.Standbys)
	}
	for _, b := range view.Standbys {
		if !b.Running || b.CatchingUp || b.CompleteUpTo.Before(since) {
			return fmt.Errorf("want a complete standby, got %+v", b)
		}
	}
	view.Brokers = slices.DeleteFunc(view.Brokers, func(b apitypes.Broker) bool { return b.State == "standby" })
	for _, b := range view.Brokers {
		if b.State != "removed" && (!strings.HasPrefix(b.Name, active) || !strings.Contains(b.Address, siteDomain)) {
			return fmt.Errorf("want an active pod of %s in %s, got %+v", active, siteDomain, b)
		}
	}
	return checkComplete(view, 3)
}

func (p *sitePair) publish(release string) {
	p.t.Helper()
	body := fmt.Sprint("message-", len(p.published))
	_, err := p.at(release+"-0", "publish --declare orders "+body)
	testsupport.Must(p.t, err)
	p.published = append(p.published, body)
}

func (p *sitePair) expectMessages(release string) {
	p.t.Helper()
	out, err := p.at(release+"-2", fmt.Sprintf("consume orders --count %d --timeout 20s", len(p.published)))
	if got := strings.Fields(out); err != nil || !slices.Equal(got, p.published) {
		p.t.Errorf("BROKEN PROMISE: %s has %q (error: %v), want %q", release, got, err, p.published)
	}
}

// replacePods gives a pod of each site an empty volume. Only the active one needs an operator.
func (p *sitePair) replacePods(active, standby string) {
	p.run(fmt.Sprintf("kubectl delete pvc/data-%s-2 pod/%[1]s-2 pvc/data-%s-1 pod/%[2]s-1", active, standby))
	p.insist(active+"-0", "replace "+active+"-2")
	p.awaitRoles(active, standby)
}

func TestASwitchOfTwoReleases(t *testing.T) {
	t.Parallel()
	p := newSitePair(t)
	p.insist("east-0", "standby switch --yes")
	p.awaitRoles("west", "east")
	p.publish("west")
	p.replacePods("west", "east")
	p.expectMessages("west")

	p.run("kubectl scale statefulset/west --replicas 1")
	p.run("kubectl wait --for condition=Ready=false pod/west-0 --timeout 2m") // It has no majority.
}

func TestAPromotionOfTheSecondRelease(t *testing.T) {
	t.Parallel()
	p := newSitePair(t)
	p.run("kubectl scale statefulset/east --replicas 0 && kubectl delete pvc -l app.kubernetes.io/name=east")
	p.insist("west-0", "promote --yes")
	p.publish("west")
	p.run("kubectl scale statefulset/east --replicas 3")
	p.awaitRoles("west", "east")
	p.replacePods("west", "east")
	p.expectMessages("west")
}
