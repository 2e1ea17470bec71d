package kubernetes

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// patience bounds one step. The longest restarts five pods in turn, and each may wait for the DNS cache.
const patience = 8 * time.Minute

// site is a namespace for one cluster, with a folder in which its commands run.
type site struct {
	t              *testing.T
	namespace, dir string
	name           string // of the StatefulSet and the Service
	user, password string
	began          time.Time
	tls            *tls.Config // for clients; nil for plain AMQP
	addresses      sync.Map    // the newest IP address of each pod, by podName
}

func newSite(t *testing.T) *site { return newNamedSite(t, "mirrormq") }

// newNamedSite prepares a namespace, with the secret for a cluster of the given name.
func newNamedSite(t *testing.T, name string) *site {
	systemtest.Suite(t)
	if _, err := os.Stat("/run/etcd"); err != nil {
		t.Fatal("this test changes its Kubernetes, so it runs only on the node of .ci/kube: use make suite NAME=kubernetes")
	}
	s := &site{t: t, dir: t.TempDir(), name: name, user: "admin", began: time.Now()}
	s.write("kubeconfig", readFile(t, os.Getenv("KUBECONFIG")))
	s.namespace = s.run(`echo '{"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "test-",
		"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}' |
		kubectl create -f - -o jsonpath={.metadata.name}`)
	s.run("kubectl config set-context --current --namespace " + s.namespace)
	t.Cleanup(s.close)
	s.copyPackaging(root)
	s.follow("Kubernetes", 1, "mirrormq", name)
	s.password = s.run("kubectl get secret " + name + " -o jsonpath={.data.admin-password} | base64 -d")
	s.watchPods()
	return s
}

func (s *site) close() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if s.t.Failed() {
		state, _ := s.command(ctx, "kubectl get pods,pvc -o wide; kubectl get events --field-selector type=Warning; "+
			"kubectl logs -l app.kubernetes.io/name --prefix --tail 60").CombinedOutput()
		s.t.Logf("%s", state)
	}
	testsupport.Must(s.t, s.command(ctx, "kubectl delete --wait=false namespace "+s.namespace).Run())
}

func (s *site) write(name, text string) {
	testsupport.Must(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

// copyPackaging copies a tree's files. It lowers their requests, so that all scenarios fit on one node.
func (s *site) copyPackaging(tree string) {
	tree, err := filepath.Abs(tree)
	testsupport.Must(s.t, err)
	s.run("rm -rf packaging && cp -r '" + tree + "/packaging' . && sed -i 's/cpu: 500m/cpu: 50m/; s/memory: 2Gi/memory: 256Mi/' packaging/*/*.yaml")
}

func (s *site) command(ctx context.Context, script string) *exec.Cmd {
	c := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	c.Dir, c.WaitDelay = s.dir, time.Second
	c.Env = append(os.Environ(), "HOME="+s.dir, "KUBECONFIG="+s.dir+"/kubeconfig", "REGISTRY=localhost", "TAG=new")
	return c
}

// run runs a script, and returns its output. It ends the test if the script fails.
func (s *site) run(script string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	var complaints strings.Builder
	c := s.command(ctx, script)
	c.Stderr = &complaints
	out, err := c.Output()
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s%s", script, err, out, &complaints)
	}
	return strings.TrimSpace(string(out))
}

// expectFailure runs a script that must fail with the given texts.
func (s *site) expectFailure(script string, texts ...string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	out, err := s.command(ctx, script).CombinedOutput()
	if err == nil {
		s.t.Fatalf("%s\nwant a failure, got:\n%s", script, out)
	}
	for _, text := range texts {
		testsupport.ExpectText(s.t, "the output of "+script, string(out), text)
	}
}

// follow runs a block of commands from the manual. See block.
func (s *site) follow(heading string, block int, changes ...string) {
	s.t.Helper()
	s.run(s.block(heading, block, changes...))
	s.note("followed %q", heading)
}

// block returns a block of commands from the manual. It counts the blocks below a heading from 0. The changes
// are pairs of an old and a new text.
func (s *site) block(heading string, block int, changes ...string) string {
	s.t.Helper()
	_, section, _ := strings.Cut(readFile(s.t, root+"docs/start/kubernetes.md"), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	parts := strings.Split(section, "```\n")
	if len(parts) <= 2*block+1 {
		s.t.Fatalf("the manual has no block %d below the heading %q", block, heading)
	}
	return strings.NewReplacer(changes...).Replace(parts[2*block+1])
}

func (s *site) note(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%s %3.0f s: %s", s.namespace, time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// watchPods keeps s.addresses current. DNS would hide a new pod from the test for up to 30 s.
func (s *site) watchPods() {
	c := s.command(s.t.Context(), `exec kubectl get pods --watch -o jsonpath='{.metadata.name} {.status.podIP}{"\n"}'`)
	out, err := c.StdoutPipe()
	testsupport.Must(s.t, err)
	testsupport.Must(s.t, c.Start())
	var watching sync.WaitGroup
	watching.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if name, ip, _ := strings.Cut(lines.Text(), " "); ip != "" {
				s.addresses.Store(strings.Replace(name, s.name, "mirrormq", 1), ip)
			}
		}
		err := c.Wait()
		if s.t.Context().Err() == nil {
			s.t.Errorf("the watch of the pods ended early: %v", err)
		}
	})
	s.t.Cleanup(watching.Wait)
}

func podName(number int) string { return fmt.Sprint("mirrormq-", number) }

// service names the Service wherever a pod's name may stand.
const service = "mirrormq"

// findService notes the Service's address, which changes if the Service is created again.
func (s *site) findService() {
	s.addresses.Store(service, s.run("kubectl get service "+s.name+" -o jsonpath={.spec.clusterIP}"))
}

func (s *site) dial(target, port string) (net.Conn, error) {
	ip, isKnown := s.addresses.Load(target)
	if !isKnown {
		return nil, fmt.Errorf("%s has no address", target)
	}
	// A deleted pod's address is silent. A long timeout would count as a pause of the cluster.
	return net.DialTimeout("tcp", net.JoinHostPort(ip.(string), port), 250*time.Millisecond)
}

func (s *site) api(pod int) systemtest.API {
	return systemtest.API{
		URL: "http://" + podName(pod), User: s.user, Password: s.password,
		Dial: func(context.Context, string, string) (net.Conn, error) { return s.dial(podName(pod), "15672") },
	}
}

// await waits until a check passes. It asks rarely, because many scenarios share the node.
func (s *site) await(what string, check func() error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for err := check(); err != nil; err = check() {
		if base.Sleep(ctx, time.Second) != nil || s.t.Failed() {
			s.t.Fatalf("gave up waiting for %s: %v", what, err)
		}
	}
}

// awaitView waits until a pod's view of the cluster passes a check.
func (s *site) awaitView(pod int, check func(apitypes.Cluster) error) {
	s.t.Helper()
	s.await("the view of "+podName(pod), func() error {
		var view apitypes.Cluster
		if err := s.api(pod).Get(s.t.Context(), "/api/cluster", &view); err != nil {
			return err
		}
		return check(view)
	})
}

// awaitCluster waits until so many pods are ready, know each other, and have their replicas.
func (s *site) awaitCluster(brokers int) {
	s.t.Helper()
	for pod := range brokers {
		s.awaitView(pod, func(view apitypes.Cluster) error {
			if err := checkComplete(view, brokers); err != nil {
				return err
			}
			return s.api(pod).Get(s.t.Context(), "/readyz", nil)
		})
	}
	s.run(fmt.Sprintf("kubectl wait --for jsonpath={.status.readyReplicas}=%d statefulset/%s --timeout %v", brokers, s.name, patience))
	s.note("%d brokers are ready", brokers)
}

func checkComplete(view apitypes.Cluster, brokers int) error {
	members := 0
	for _, b := range view.Brokers {
		if b.State == "removed" {
			continue
		}
		members++
		if b.State != "active" || !b.Running || b.Replicas == 0 {
			return fmt.Errorf("want an active broker with copies, got %+v", b)
		}
	}
	if members != brokers || view.RebalancesLeft > 0 {
		return fmt.Errorf("got %d members and %d copies to move, want %d and none", members, view.RebalancesLeft, brokers)
	}
	if groups := len(view.Groups) - 1; view.GroupsBy == "cluster" && groups < brokers {
		return fmt.Errorf("got %d queue groups, want one for each of %d brokers", groups, brokers)
	}
	for _, g := range view.Groups {
		if want := min(brokers, 3); len(g.Members) < want {
			return fmt.Errorf("group %d has copies on %v, want %d", g.ID, g.Members, want)
		}
	}
	return nil
}

// awaitRefusal waits until a pod gives a reason for being unready, and has closed its port for AMQP.
// The reason is a regular expression.
func (s *site) awaitRefusal(pod int, reason string) {
	s.t.Helper()
	s.await(podName(pod)+" to refuse clients", func() error {
		if err := s.api(pod).Get(s.t.Context(), "/readyz", nil); !regexp.MustCompile(reason).MatchString(fmt.Sprint(err)) {
			return fmt.Errorf("got %v, want the reason %q", err, reason)
		}
		if c, err := s.dial(podName(pod), "5672"); err == nil {
			c.Close()
			return fmt.Errorf("%s accepts connections", podName(pod))
		}
		return nil
	})
}
