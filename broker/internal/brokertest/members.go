package brokertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Status asks the given broker for its view of the cluster.
func (c *Cluster) Status(at string) apitypes.Cluster {
	c.T.Helper()
	return Get[apitypes.Cluster](c.T, c.Brokers[at], "cluster")
}

// Member returns the status of the broker `name`, as the broker `at` sees it. It returns the zero
// value if `at` knows no such member.
func (c *Cluster) Member(at, name string) apitypes.Broker {
	c.T.Helper()
	for _, b := range c.Status(at).Brokers {
		if b.Name == name {
			return b
		}
	}
	return apitypes.Broker{}
}

// Reaches reports whether the broker `at` is connected to the broker `name` and trusts it.
func (c *Cluster) Reaches(at, name string) bool {
	c.T.Helper()
	m := c.Member(at, name)
	return m.Running && !m.DataLost
}

// Group asks the given broker for the status of a group. The broker omits a group from its status
// while the group's loop is busy, so Group waits until the group is listed.
func (c *Cluster) Group(at string, id entry.GroupID) (g apitypes.ClusterGroup) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("group %d to appear in the status of %s", id, at), func() bool {
		for _, g = range c.Status(at).Groups {
			if g.ID == uint32(id) {
				return true
			}
		}
		return false
	})
	return g
}

// HasReplica reports whether a broker runs a replica of a group.
func (c *Cluster) HasReplica(name string, g entry.GroupID) bool {
	c.T.Helper()
	return c.Group(name, g).Role != apitypes.RoleNone
}

// Leader waits until all running brokers agree on a group's leader, and returns that leader. Any
// brokers given as arguments are excluded: they are neither asked nor accepted as the leader.
func (c *Cluster) Leader(g entry.GroupID, but ...string) (leader string) {
	c.T.Helper()
	names := c.Others(but...)
	c.Eventually(fmt.Sprintf("the brokers to agree on the leader of group %d", g), func() bool {
		leader = c.Group(names[0], g).Leader
		return slices.Contains(names, leader) && !slices.ContainsFunc(names[1:], func(name string) bool { return c.Group(name, g).Leader != leader })
	})
	return leader
}

// PreferredLeader waits until a group's preferred broker leads it, and returns that broker. Any other
// leader would transfer its leadership in the middle of the test.
func (c *Cluster) PreferredLeader(g entry.GroupID) string {
	c.T.Helper()
	preferred := c.Group(c.Running()[0], g).Preferred
	c.Transfer(g, preferred)
	return preferred
}

// Transfer makes a broker the leader of a group. It retries, because a request is refused during an
// election or another transfer.
func (c *Cluster) Transfer(g entry.GroupID, to string) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("%s to lead group %d", to, g), func() bool {
		leader := c.Leader(g)
		if leader != to {
			Try(c.T, c.Brokers[leader], Guest, "POST", "cluster/transfer", fmt.Sprintf(`{"group":%d,"to":%q}`, g, to))
		}
		return leader == to
	})
}

// Post sends an operator's request to /api/cluster/ACTION at a broker, and expects the given HTTP
// status. If the broker refuses the request, Post returns the reason. A broker answers 503 if the cluster
// has not decided within 5 s, and cancels a queue's move if another broker is a second late. Both happen on a busy
// machine, so Post then asks again, as an operator would.
func (c *Cluster) Post(at, action string, request any, want int) string {
	c.T.Helper()
	body, err := json.Marshal(request)
	Must(c.T, err)
	var status int
	var answer string
	wait.Until(c.T, "a decision on "+action, func() error {
		status, answer = Try(c.T, c.Brokers[at], Guest, "POST", "cluster/"+action, string(body))
		isTooSlow := status == http.StatusServiceUnavailable || strings.Contains(answer, "still has publishes in flight")
		if isTooSlow && status != want {
			return errors.New(answer)
		}
		return nil
	})
	if status != want {
		c.T.Fatalf("POST cluster/%s %s: got %d %s, want status %d", action, body, status, answer, want)
	}
	return Decode[struct{ Reason string }](c.T, answer).Reason
}

// AwaitReplicas waits until each queue group has the given number of replicas, and these replicas are on
// the brokers that the topology assigns to the group.
func (c *Cluster) AwaitReplicas(replicas int) {
	c.T.Helper()
	c.Eventually(fmt.Sprint(replicas, " copies of each group"), func() bool {
		for _, name := range c.Running() {
			for _, g := range c.Status(name).Groups {
				if g.Kind == "queues" && (len(g.Members) != replicas || g.Rebalance != nil || (g.Role != apitypes.RoleNone) != slices.Contains(g.Members, name)) {
					return false
				}
			}
		}
		return true
	})
}

// Outsider returns a running broker that is not a member of a group.
func (c *Cluster) Outsider(g entry.GroupID) string {
	c.T.Helper()
	return c.Others(c.Group(c.Running()[0], g).Members...)[0]
}

// IsRemoved reports whether the broker `name` is no longer a member, according to the broker `at`.
func (c *Cluster) IsRemoved(name, at string) bool {
	c.T.Helper()
	return c.Member(at, name).State == ""
}

// Remove asks b1 to remove a broker, and waits until the removed broker has stopped.
func (c *Cluster) Remove(name string) {
	c.T.Helper()
	c.Post("b1", "remove", apitypes.Member{Broker: name}, 200)
	c.AwaitRemoval(name)
}

// Join starts a new broker, which joins the cluster through b1 and b2.
func (c *Cluster) Join(name string) {
	c.T.Helper()
	c.JoinAt(name, c.Configs["b1"].ClusterSecret, c.Configs["b1"].Cluster["b1"], c.Configs["b1"].Cluster["b2"])
}

// JoinAt starts another broker, which joins through the given backbone addresses.
func (c *Cluster) JoinAt(name, secret string, at ...string) {
	c.T.Helper()
	config := c.Configs["b1"]
	config.Name, config.Data, config.Cluster = name, c.T.TempDir(), nil
	config.Join, config.ClusterSecret = at, secret
	config.Backbone = FreeAddress(c.T)
	config.Copies, config.Groups = 0, 0
	c.Names, c.Configs[name] = append(c.Names, name), config
	c.Start(name)
}

// AwaitRemoval waits until b1 knows that a broker is removed, and until that broker has stopped.
func (c *Cluster) AwaitRemoval(name string) {
	c.T.Helper()
	c.Eventually(name+" to be removed", func() bool { return c.IsRemoved(name, "b1") })
	if c.Brokers[name] == nil {
		return
	}
	if err := <-c.Brokers[name].Failed(); !errors.Is(err, broker.ErrRemoved) {
		c.T.Errorf("%s stopped with %v, want ErrRemoved", name, err)
	}
	c.Stop(name)
}
