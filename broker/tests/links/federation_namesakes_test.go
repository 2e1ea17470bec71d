package links

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// withoutClusterID renames the server property that has the cluster's id. The greeting arrives in one piece.
type withoutClusterID struct{ io.Reader }

func (r withoutClusterID) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if i := bytes.Index(b[:n], []byte(entry.ClusterIDProperty)); i >= 0 {
		b[i] = 'x'
	}
	return n, err
}

// foreignURI returns a URI at which federation links take the site for another kind of broker.
func (s *site) foreignURI() string {
	line := s.proxy()
	line.RewriteAnswers(func(received io.Reader) io.Reader { return withoutClusterID{received} })
	return s.uriAt(line.Address())
}

// namesakes returns an upstream, and two downstreams with one name. That is the default name of the second one.
func namesakes(t *testing.T) (hub, first, second *site) {
	start := func() *site {
		b, _ := bt.StartBroker(t)
		return newSite(t, b, "shop")
	}
	hub, first, second = start(), start(), start()
	first.change("PUT", "cluster-name", fmt.Sprintf(`{"name":%q}`, second.clusterName()))
	return hub, first, second
}

func (s *site) beginToFederate(uri string) {
	s.putUpstream("source", uri, "")
	s.putPolicy("^news$", `"federation-upstream":"source"`)
}

func TestNamesakesEachGetAllMessagesOfAForeignUpstream(t *testing.T) {
	t.Parallel()
	hub, first, second := namesakes(t)
	here, there, uri := first.read("#"), second.read("#"), hub.foreignURI()
	first.federate("news", uri, "")
	second.federate("news", uri, "")
	hub.tell("one two three four")
	expectWords(t, here, "one two three four")
	expectWords(t, there, "one two three four")

	for _, s := range []*site{first, second} {
		wait.For(t, "the acks", func() bool {
			return bt.Get[apitypes.Overview](t, hub.broker, "overview").QueueTotals.Messages == 0
		})
		s.change("DELETE", "policies/VHOST/federate", "")
	}
	wait.For(t, "the clean-ups", func() bool { return len(hub.helpers("queues"))+len(hub.helpers("exchanges")) == 0 })
}

func TestALinkTakesNoMessageOfANamesakeAtAForeignUpstream(t *testing.T) {
	t.Parallel()
	for name, uriOfFirst := range map[string]func(*site) string{
		"the namesake marks its queue": (*site).foreignURI,
		"the namesake leaves no mark":  (*site).uri, // That is what release 0.7.0 does at any upstream.
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hub, named, running := namesakes(t)
			here, there := running.read("#"), named.read("#")
			running.federate("news", uriOfFirst(hub), "")
			named.beginToFederate(hub.foreignURI())
			named.awaitLink(apitypes.LinkTerminated, "set_cluster_name")
			hub.tell("one two")
			expectWords(t, here, "one two")

			named.change("PUT", "cluster-name", `{"name":"east"}`)
			named.awaitLink(apitypes.LinkRunning, "")
			hub.tell("three four")
			expectWords(t, here, "three four")
			expectWords(t, there, "three four")
		})
	}
}

func TestARestoredClusterTakesItsQueueOverAtAForeignUpstream(t *testing.T) {
	t.Parallel()
	hub, _, lost := namesakes(t)
	uri := hub.foreignURI()
	lost.Declare("reader", nil)
	lost.Bind("reader", "#", "news")
	lost.federate("news", uri, "")
	saved := bt.BackupOf(t, lost.broker, "")
	bt.StopBroker(t, lost.broker)
	hub.tell("one two")

	b, _ := bt.StartBroker(t)
	bt.RestoreTo(t, b, "", saved, 200)
	restored := newSite(t, b, "shop")
	restored.putUpstream("source", uri, "")
	restored.replaceAsAdvised()
	expectWords(t, restored.Subscribe("reader"), "one two")
	if queues := hub.helpers("queues"); len(queues) != 1 {
		t.Errorf("the upstream has the queues %s, want one", strings.Join(queues, ", "))
	}
}

// replaceAsAdvised takes the step that the status of a refused link names for the successor of a lost cluster.
func (s *site) replaceAsAdvised() {
	s.T.Helper()
	reason := s.awaitLink(apitypes.LinkTerminated, "set_global_parameter").Reason
	step := regexp.MustCompile(`set_global_parameter (\S+) '("[0-9a-f]{16}")'$`).FindStringSubmatch(reason)
	if step == nil {
		s.T.Fatalf("the link's status is %q, want a whole command at its end", reason)
	}
	s.change("PUT", "global-parameters/"+step[1], `{"value":`+step[2]+`}`)
}

// atEachKindOfUpstream runs a test with a function that returns the upstream's URI.
func atEachKindOfUpstream(t *testing.T, test func(t *testing.T, uriOf func(*site) string)) {
	t.Parallel()
	for name, uriOf := range map[string]func(*site) string{"MirrorMQ": (*site).uri, "foreign": (*site).foreignURI} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, uriOf)
		})
	}
}

// federatingIn starts a site named west, whose queue "reader" gets the messages of an upstream.
func federatingIn(t *testing.T, data, uri string) *site {
	s := newSite(t, bt.StartIn(t, data), "shop")
	s.change("PUT", "cluster-name", `{"name":"west"}`)
	s.Declare("reader", nil)
	s.Bind("reader", "#", "news")
	s.federate("news", uri, "")
	return s
}

// expectRefusedNamesake starts another site named west. Its link must see a queue without a consumer, and leave it.
func expectRefusedNamesake(t *testing.T, uri string) {
	t.Helper()
	other := newSite(t, bt.StartIn(t, t.TempDir()), "shop")
	other.change("PUT", "cluster-name", `{"name":"west"}`)
	other.read("#")
	other.beginToFederate(uri)
	other.awaitLink(apitypes.LinkTerminated, "federation-replaces")
}

func TestANamesakeLeavesTheBacklogOfAClusterThatRestarts(t *testing.T) {
	atEachKindOfUpstream(t, func(t *testing.T, uriOf func(*site) string) {
		hub, data := newSite(t, bt.StartIn(t, t.TempDir()), "shop"), t.TempDir()
		bt.StopBroker(t, federatingIn(t, data, uriOf(hub)).broker)
		hub.tell("one two")
		expectRefusedNamesake(t, uriOf(hub))
		expectWords(t, newSite(t, bt.StartIn(t, data), "shop").Subscribe("reader"), "one two")
	})
}

func TestANamesakeLeavesTheBacklogOfAnEndedLink(t *testing.T) {
	t.Parallel()
	hub := newSite(t, bt.StartIn(t, t.TempDir()), "shop")
	line := hub.proxy()
	west := federatingIn(t, t.TempDir(), hub.uriAt(line.Address()))
	line.Break()
	west.awaitLink(apitypes.LinkTerminated, "")
	hub.tell("one two")
	west.change("DELETE", "policies/VHOST/federate", "")
	wait.For(t, "the link to end", func() bool { return len(west.links()) == 0 })
	line.Heal()
	hub.awaitKeys()

	expectRefusedNamesake(t, hub.uri())
	west.federate("news", hub.uri(), "")
	expectWords(t, west.Subscribe("reader"), "one two")
}

func TestARecoveredClusterTakesItsBacklogByItself(t *testing.T) {
	atEachKindOfUpstream(t, func(t *testing.T, uriOf func(*site) string) {
		hub, c := newSite(t, bt.StartIn(t, t.TempDir()), "shop"), bt.StartFormedCluster(t, 3)
		lost := newSite(t, c.Brokers["b1"], "shop")
		lost.change("PUT", "cluster-name", `{"name":"west"}`)
		lost.Declare("reader", nil)
		lost.Bind("reader", "#", "news")
		lost.federate("news", uriOf(hub), "")
		lost.Declare("later", nil) // With this answer, b1 has applied the link's earlier changes.
		c.Stop(c.Names...)
		hub.tell("one two")

		bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
		c.Start("b1")
		recovered := newSite(t, c.Brokers["b1"], "shop")
		recovered.putUpstream("source", uriOf(hub), "") // A recovery stops all links.
		expectWords(t, recovered.Subscribe("reader"), "one two")
	})
}

func TestARestoredLinkBetweenTwoVhostsNeedsNoStep(t *testing.T) {
	t.Parallel()
	lost := bt.StartIn(t, t.TempDir())
	up, down := newSite(t, lost, "up"), newSite(t, lost, "down")
	down.Declare("reader", nil)
	down.Bind("reader", "#", "news")
	down.federate("news", "amqp:///up", "")
	up.awaitKeys("#")

	b := bt.StartIn(t, t.TempDir())
	bt.RestoreTo(t, b, "", bt.BackupOf(t, lost, ""), 200)
	up, down = newSite(t, b, "up"), newSite(t, b, "down")
	down.federate("news", "amqp:///up", "")
	up.tell("one two")
	expectWords(t, down.Subscribe("reader"), "one two")
}
