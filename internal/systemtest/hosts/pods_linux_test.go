package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/pods"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/testdns"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// enterPod is a script that runs a program as a pod would: unprivileged, with the cluster's DNS,
// and with only its data directory writable. The script's arguments are the data directory, the
// user id, the group id and the program.
const enterPod = `
mount -t tmpfs etc /etc
echo "$RESOLV_CONF" > /etc/resolv.conf
touch /etc/mirrormq
mount --bind "$4" /etc/mirrormq
mount -t tmpfs lib /var/lib
mkdir "$DATA"
mount --bind "$1" "$DATA"
mount -o remount,bind,ro /
user=$2 group=$3
shift 4
unset RESOLV_CONF DATA PWD
exec setpriv --reuid "$user" --regid "$group" --clear-groups --bounding-set=-all --no-new-privs /etc/mirrormq "$@"`

const (
	namespace  = "shop"
	dnsAddress = "10.0.0.254"
	resolvConf = "search shop.svc.cluster.local svc.cluster.local cluster.local\nnameserver " + dnsAddress + "\noptions ndots:5"
)

// podsHost configures a host to start its broker as a pod.
func podsHost(host testcluster.Host, pod pods.Pod, data string) testcluster.Host {
	host.Enter = append(host.Enter, "env", "-i", "PATH="+os.Getenv("PATH"), "RESOLV_CONF="+resolvConf, "DATA="+pod.Data)
	host.Enter = append(host.Enter, pod.Env...)
	host.Enter = append(host.Enter, "sh", "-ec", enterPod, "pod", data, strconv.Itoa(pod.User), strconv.Itoa(pod.Group))
	return host
}

// newVolume creates a volume as Kubernetes does for a pod with an fsGroup: owned by root, and writable
// by the group.
func newVolume(path string, group int) error {
	var errs []error
	for _, dir := range []string{path, filepath.Join(path, "lost+found")} {
		errs = append(errs, os.Mkdir(dir, 0o755), os.Chown(dir, 0, group), os.Chmod(dir, os.ModeSetgid|0o775))
	}
	return errors.Join(errs...)
}

// The brokers run as the manifests in packaging/kubernetes describe. They start before their DNS
// names resolve, and one of them restarts with a new address.
func TestPodsFormAClusterByThemselves(t *testing.T) {
	b := newBed(t, 4)
	b.must(run("ip address add " + dnsAddress + "/24 dev hosts"))
	dns, err := testdns.Listen(dnsAddress + ":53")
	b.must(err)
	t.Cleanup(func() { b.must(dns.Close()) })
	all, err := pods.Read("../../../"+pods.Manifests, namespace, map[string]string{
		"mirrormq/cluster-secret": strings.Repeat("5", 64), "mirrormq/admin-password": "secret",
	})
	b.must(err)
	hosts, disks := b.network.Hosts(), t.TempDir()
	disk := func(i int) string { return filepath.Join(disks, all[i].Name) }
	config := testcluster.Config{
		Brokers: len(all), User: "admin", Password: "secret",
		Serve: func(i int) (string, []string) { return all[i].Name, all[i].Args },
	}
	for i, pod := range all {
		b.must(newVolume(disk(i), pod.Group))
		config.Hosts = append(config.Hosts, podsHost(hosts[i], pod, disk(i)))
	}
	names := func(i int) string { return all[i].Name + "." + all[i].Service + "." + namespace + ".svc.cluster.local" }
	config.Launched = func(ctx context.Context, c *testcluster.Cluster) error {
		for _, broker := range c.Brokers {
			if err := wait.Poll(ctx, wait.True(func() bool { return strings.Contains(broker.Tail(1<<20), "can't be resolved yet") })); err != nil {
				return fmt.Errorf("%s does not log that its peers' names don't resolve: %w", broker.Name, err)
			}
		}
		for i := range c.Brokers {
			if err := dns.Set(names(i), hosts[i].Address); err != nil {
				return err
			}
		}
		return nil
	}
	b.start(config)
	inPod := append(config.Hosts[0].Enter, systemtest.Binary(t), "status")
	status, err := exec.Command(inPod[0], inPod[1:]...).CombinedOutput()
	if err != nil || !strings.Contains(string(status), all[2].Name) {
		b.must(fmt.Errorf("mirrormq status in a pod returned %v, want output that lists the third broker:\n%s", err, status))
	}

	// The pod moves to another host. For a while, its name still resolves to the old address, where
	// nothing answers.
	moved, others := b.cluster.Brokers[1], b.cluster.Mirrors(b.cluster.Brokers[1])
	for _, l := range b.loads {
		l.Begin()
	}
	b.restarted = true
	b.must(b.cluster.Stop(t.Context(), moved))
	for i := range hosts {
		if i != 1 {
			b.must(b.network.Cut(i, 1))
		}
	}
	moved.Move(podsHost(hosts[3], all[1], disk(1)))
	back := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b.must(b.cluster.Restart(ctx, moved))
	t.Logf("the broker was ready %v after its start at another address", time.Since(back).Round(time.Millisecond))
	b.must(dns.Set(names(1), hosts[3].Address))
	b.must(base.Sleep(t.Context(), times(3*time.Second, 30*time.Second)))
	for i, l := range b.loads {
		s := l.End(others...)
		t.Logf("queue %d: %v", i+1, s)
		if s.Confirms.Length > stands || s.Deliveries.Length > stands {
			b.must(fmt.Errorf("clients of other brokers stalled for longer than %v", stands))
		}
	}
	b.judge()
}
