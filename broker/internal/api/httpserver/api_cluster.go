package httpserver

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// clusterHandlers serves the members and groups of the cluster.
type clusterHandlers struct {
	*local
	source clusterSource
	admin  ClusterAdmin
	peers  *peers
}

type clusterSource interface {
	// ClusterWithShares is like Cluster, but adds how the groups are spread over the brokers, and how
	// much rebalancing is left. It asks the groups' leaders.
	ClusterWithShares() apitypes.Cluster
}

// ClusterAdmin changes the members and sites of the cluster, and the places of its groups and queues.
type ClusterAdmin interface {
	standbySource
	// Transfer hands a group's leadership to a broker, and returns once that broker leads. It returns
	// ErrNotFound for an unknown group, and ErrRefused if the transfer is impossible. Any other error
	// means that the transfer did not finish in time.
	Transfer(ctx context.Context, group uint32, to string) error
	// Replace readmits a broker that has lost its data. The broker becomes a new member, and Replace
	// returns once that member has joined all groups. Errors are as for Transfer.
	Replace(ctx context.Context, broker string) error
	// Recover lets the queue groups without a majority go on from their survivors, or only describes that. It returns once
	// they have leaders. Errors are as for Transfer.
	Recover(context.Context, apitypes.RecoverRequest) (*apitypes.Recovery, error)
	// The next five methods return once the change is committed. Errors are as for Transfer.
	//   - Drain gives a broker's replicas and leadership to other brokers, as far as that is possible.
	//   - Undrain gives the broker its share of replicas and leadership again.
	//   - Remove drains the broker and then removes it from the cluster permanently.
	//   - Resize sets the number of replicas and of queue groups; 0 leaves a number unchanged.
	//   - Place sets the brokers of a queue group, leader first. If the list is empty, the cluster
	//     chooses the brokers.
	Drain(ctx context.Context, broker string) error
	Undrain(ctx context.Context, broker string) error
	Remove(ctx context.Context, broker string) error
	Resize(ctx context.Context, replicas, groups int) error
	Place(ctx context.Context, group uint32, brokers []string) error
	// RelocateQueue relocates a queue to another group, and returns once the queue's clients use the
	// new group.
	RelocateQueue(ctx context.Context, vhost, queue string, group uint32) error
	// SpreadQueues makes the cluster place the queues anew, by their vhosts and their load.
	SpreadQueues(ctx context.Context) error
	// OpenCluster lets other brokers join a standalone broker.
	OpenCluster(ctx context.Context, o apitypes.Opening) error
}

// transferTime is the timeout for a leadership transfer, which normally takes milliseconds.
const transferTime = 5 * time.Second

// cluster shows the cluster as this broker sees it. With ?mirrors=true it also asks the other
// brokers for the progress of the mirrors, and for their promotions. Each broker reports on the groups that it leads.
func (s *clusterHandlers) cluster(w http.ResponseWriter, r *http.Request, _ []string) {
	asked := make(chan apitypes.Cluster, 1)
	go func() { asked <- s.source.ClusterWithShares() }() // Run concurrently with s.groups, because both may wait.
	groups := s.groups()
	for i := range groups {
		groups[i].Mirrors = notNil(groups[i].Mirrors)
		base.Sort(groups[i].Mirrors, func(a, b apitypes.Mirror) int { return cmp.Compare(a.Name, b.Name) })
	}
	var others []reply
	if isSet(r, "mirrors") {
		others = s.peers.askOthers(w, r, "cluster")
	}
	cluster := <-asked
	for _, a := range others {
		var there apitypes.Cluster
		if a.decode(&there) {
			addMirrors(groups, a.broker, there.Groups)
			addPromotions(&cluster, there.Promotions)
		}
	}
	base.Sort(cluster.Brokers, func(a, b apitypes.Broker) int { return cmp.Compare(a.Name, b.Name) })
	cluster.Groups, cluster.Promotions = notNil(groups), notNil(cluster.Promotions)
	writeJSON(w, cluster)
}

// addMirrors fills in the mirrors of the groups that another broker leads, from that broker's report.
func addMirrors(groups []apitypes.ClusterGroup, broker string, reported []apitypes.ClusterGroup) {
	for _, theirs := range reported {
		i := slices.IndexFunc(groups, func(g apitypes.ClusterGroup) bool { return g.ID == theirs.ID })
		if i >= 0 && len(groups[i].Mirrors) == 0 && theirs.Leader == broker {
			groups[i].Mirrors = theirs.Mirrors
		}
	}
}

// addPromotions merges another broker's promotions into this broker's, which may have been down, paused or partitioned.
// It adds none once this broker has forgotten some: its totals may then include them already.
func addPromotions(c *apitypes.Cluster, theirs []apitypes.Promotion) {
	hasForgotten := c.PromotionsTotal > uint64(len(c.Promotions))
	for _, p := range theirs {
		i := slices.IndexFunc(c.Promotions, func(known apitypes.Promotion) bool { return known.Group == p.Group && known.Term == p.Term })
		wasClean := i < 0 || c.Promotions[i].Clean
		switch {
		case i < 0 && !hasForgotten:
			c.Promotions = append(c.Promotions, p)
			c.PromotionsTotal++
		case i >= 0 && isBetterRecord(&p, &c.Promotions[i]):
			c.Promotions[i] = p
		default:
			continue
		}
		if wasClean && !p.Clean {
			c.PromotionsUnclean++
		}
	}
	base.SortStable(c.Promotions, func(a, b apitypes.Promotion) int { return b.When.Compare(a.When) })
}

// isBetterRecord compares two brokers' records of one promotion. A broker that has missed the election records it late.
// Without the new leader's report, it also knows no reason, and takes the promotion for clean.
func isBetterRecord(a, b *apitypes.Promotion) bool {
	const unknown = "raft"
	switch {
	case a.Clean != b.Clean:
		return !a.Clean
	case (a.Reason == unknown) != (b.Reason == unknown):
		return b.Reason == unknown
	case a.From == a.To && a.Leaderless != b.Leaderless: // A paused leader doesn't count its pause.
		return a.Leaderless > b.Leaderless
	}
	return a.When.Before(b.When)
}

// transferRequest is the body of POST /api/cluster/transfer.
type transferRequest struct {
	Group *uint32 `json:"group"`
	To    string  `json:"to"`
}

// transfer hands a group's leadership to another broker, and responds once that broker leads.
func (s *clusterHandlers) transfer(w http.ResponseWriter, r *http.Request, _ []string) {
	var request transferRequest
	if !decode(w, r, &request) {
		return
	}
	if request.Group == nil || request.To == "" {
		badRequest(w, `want {"group": NUMBER, "to": "BROKER"}`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), transferTime)
	defer cancel()
	s.writeClusterChange(w, r, s.admin.Transfer(ctx, *request.Group, request.To), apitypes.Transferred{Group: *request.Group, Leader: request.To})
}

const (
	// replaceTime is how long a replacement broker may take to become a member, and a recovered group to get a leader.
	replaceTime = 20 * time.Second
	// decisionTime is the timeout for committing a change of the cluster.
	decisionTime = 5 * time.Second
)

// onMember returns a handler for requests that name a broker. The handler passes the broker's name
// to the callback, which runs with the given timeout.
func (s *clusterHandlers) onMember(within time.Duration, do func(context.Context, string) error) handler {
	return func(w http.ResponseWriter, r *http.Request, _ []string) {
		var request apitypes.Member
		if !decode(w, r, &request) {
			return
		}
		if request.Broker == "" {
			badRequest(w, `want {"broker": "NAME"}`)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), within)
		defer cancel()
		s.writeClusterChange(w, r, do(ctx, request.Broker), request)
	}
}

// recoverGroups lets the groups that have lost their majority go on.
func (s *clusterHandlers) recoverGroups(w http.ResponseWriter, r *http.Request, _ []string) {
	var request apitypes.RecoverRequest
	if !decode(w, r, &request) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), replaceTime)
	defer cancel()
	recovery, err := s.admin.Recover(ctx, request)
	if err == nil && !request.DryRun { // The whole answer may list very many queues.
		s.logChange(r, "cluster recover over http", "request", string(marshal(map[string]any{"given_up": recovery.GivenUp})))
	}
	writeResult(w, err, recovery)
}

// resize changes the number of replicas and of queue groups. It responds once the change is
// committed.
func (s *clusterHandlers) resize(w http.ResponseWriter, r *http.Request, _ []string) {
	var request struct {
		Replicas *int `json:"copies"`
		Groups   *int `json:"groups"`
	}
	if !decode(w, r, &request) {
		return
	}
	settings := apitypes.ClusterSettings{}
	for _, n := range []struct{ given, to *int }{{request.Replicas, &settings.Replicas}, {request.Groups, &settings.Groups}} {
		if n.given != nil {
			*n.to = *n.given
		}
		if (n.given != nil && *n.given < 1) || (request.Replicas == nil && request.Groups == nil) {
			badRequest(w, `want {"copies": NUMBER, "groups": NUMBER}, or one of them; each number must be at least 1`)
			return
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	s.writeClusterChange(w, r, s.admin.Resize(ctx, settings.Replicas, settings.Groups), settings)
}

// place chooses the brokers of a queue group. It responds once the change is committed.
func (s *clusterHandlers) place(w http.ResponseWriter, r *http.Request, _ []string) {
	var request struct {
		Group   *uint32  `json:"group"`
		Brokers []string `json:"brokers"`
	}
	if !decode(w, r, &request) {
		return
	}
	if request.Group == nil || request.Brokers == nil {
		badRequest(w, `want {"group": NUMBER, "brokers": ["BROKER", …]}, with the preferred leader first; if the list is empty, the cluster chooses the brokers`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	s.writeClusterChange(w, r, s.admin.Place(ctx, *request.Group, request.Brokers), apitypes.GroupPlace{Group: *request.Group, Brokers: request.Brokers})
}

// relocateQueue relocates a queue to another group. It responds once clients use the new group. If the copying
// outlasts the request, it responds with 202, and the same request goes on waiting.
func (s *clusterHandlers) relocateQueue(w http.ResponseWriter, r *http.Request, _ []string) {
	var m apitypes.Relocation
	if !decode(w, r, &m) {
		return
	}
	if m.Vhost == "" || m.Queue == "" || m.Group == 0 {
		badRequest(w, `want {"vhost": "VHOST", "queue": "NAME", "group": NUMBER}`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	err := s.admin.RelocateQueue(ctx, m.Vhost, m.Queue, m.Group)
	if m.IsCopying = errors.Is(err, apitypes.ErrStillCopying); m.IsCopying {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusAccepted)
		err = nil
	}
	s.writeClusterChange(w, r, err, m)
}

// onOrder returns a handler for a request without fields. It responds once the order is committed.
func (s *clusterHandlers) onOrder(do func(context.Context) error) handler {
	return func(w http.ResponseWriter, r *http.Request, _ []string) {
		var request struct{}
		if !decode(w, r, &request) {
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
		defer cancel()
		s.writeClusterChange(w, r, do(ctx), request)
	}
}

// openCluster lets other brokers join this standalone broker. It responds once joining is possible.
func (s *clusterHandlers) openCluster(w http.ResponseWriter, r *http.Request, _ []string) {
	var o apitypes.Opening
	if !decode(w, r, &o) {
		return
	}
	if o.Backbone == "" || o.Secret == "" {
		badRequest(w, `want {"backbone": "HOST:PORT", "cluster_secret": "SECRET"}, and optionally "copies" and "groups"`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	err := s.admin.OpenCluster(ctx, o)
	o.Secret = ""
	s.writeClusterChange(w, r, err, o)
}

// writeClusterChange is like writeResult, and logs a success. The answer must hold no secret.
func (s *clusterHandlers) writeClusterChange(w http.ResponseWriter, r *http.Request, err error, answer any) {
	if err == nil {
		s.logChange(r, "cluster "+path.Base(r.URL.Path)+" over http", "request", string(marshal(answer)))
	}
	writeResult(w, err, answer)
}

// writeResult responds with the error if there is one, and otherwise with the answer as JSON.
func writeResult(w http.ResponseWriter, err error, answer any) {
	if err != nil {
		writeFailure(w, err)
		return
	}
	writeJSON(w, answer)
}

// clusterRoutes returns the routes that show and change the cluster.
func (s *clusterHandlers) clusterRoutes() []route {
	return []route{
		{"cluster", monitoring, onGet(s.cluster)},
		{"cluster/transfer", administrating, onPost(s.transfer)},
		{"cluster/replace", administrating, onPost(s.onMember(replaceTime, s.admin.Replace))},
		{"cluster/recover", administrating, onPost(s.recoverGroups)},
		{"cluster/drain", administrating, onPost(s.onMember(decisionTime, s.admin.Drain))},
		{"cluster/undrain", administrating, onPost(s.onMember(decisionTime, s.admin.Undrain))},
		{"cluster/remove", administrating, onPost(s.onMember(decisionTime, s.admin.Remove))},
		{"cluster/settings", administrating, onPost(s.resize)},
		{"cluster/place", administrating, onPost(s.place)},
		{"cluster/move", administrating, onPost(s.relocateQueue)},
		{"cluster/spread", administrating, onPost(s.onOrder(s.admin.SpreadQueues))},
		{"cluster/promote", administrating, onPost(s.promote)},
		{"cluster/switch", administrating, onPost(s.onOrder(s.admin.SwitchSites))},
		{"cluster/standby-limit", administrating, onPost(s.limitStandbys)},
		{"cluster/start-links", administrating, onPost(s.onOrder(s.admin.StartLinks))},
		{"cluster/open", administrating, onPost(s.openCluster)},
	}
}
