package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// transferTime is how long a transfer of leadership may take: it takes
// milliseconds where all is well.
const transferTime = 5 * time.Second

// cluster shows the cluster as this broker sees it. With ?mirrors=true the other brokers say how far the mirrors are of the
// groups that they lead.
func (s *Server) cluster(w http.ResponseWriter, r *http.Request, _ []string) {
	asked := make(chan Shares, 1)
	go func() { asked <- s.config.Source.Shares() }() // It may wait for other brokers, as groups may for those here.
	cluster := s.config.Source.Cluster()
	slices.SortFunc(cluster.Brokers, func(a, b Broker) int { return cmp.Compare(a.Name, b.Name) })
	slices.Reverse(cluster.Promotions)
	groups := s.groups()
	for i := range groups {
		slices.SortFunc(groups[i].Mirrors, func(a, b Mirror) int { return cmp.Compare(a.Name, b.Name) })
	}
	var others []reply
	if isSet(r, "mirrors") {
		others = s.elsewhere(w, r, "cluster")
	}
	shares := <-asked
	shown := httpapi.Cluster{
		Name: s.self(), AckQuorum: cluster.AckQuorum,
		Brokers: views(cluster.Brokers, func(b *Broker) httpapi.Broker { return newBrokerView(b, shares.Brokers[b.Name]) }), Groups: views(groups, newClusterGroupView),
		Promotions: views(cluster.Promotions, newPromotionView),
		Copies:     cluster.Copies, MovesLeft: shares.Moves, QueuesMoving: cluster.QueuesMoving,
		FormatLevel: cluster.FormatLevel, PromotionsTotal: cluster.PromotionsTotal, PromotionsUnclean: cluster.PromotionsUnclean,
	}
	addMirrors(shown.Groups, others)
	writeJSON(w, shown)
}

// addMirrors adds what leaders elsewhere know of their mirrors.
func addMirrors(groups []httpapi.ClusterGroup, others []reply) {
	for _, a := range others {
		var there httpapi.Cluster
		if a.status != http.StatusOK || json.Unmarshal(a.body, &there) != nil {
			continue
		}
		for _, theirs := range there.Groups {
			i := slices.IndexFunc(groups, func(g httpapi.ClusterGroup) bool { return g.ID == theirs.ID })
			if i >= 0 && len(groups[i].Mirrors) == 0 && theirs.Leader == a.broker {
				groups[i].Mirrors = theirs.Mirrors
			}
		}
	}
}

// transferRequest is the body of POST /api/cluster/transfer.
type transferRequest struct {
	Group *uint32 `json:"group"`
	To    string  `json:"to"`
}

// transfer has another broker lead a group. It answers when that broker does.
func (s *Server) transfer(w http.ResponseWriter, r *http.Request, _ []string) {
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
	done(w, s.config.Source.Transfer(ctx, *request.Group, request.To), httpapi.Transferred{Group: *request.Group, Leader: request.To})
}

const (
	// replaceTime is how long a newcomer may take to become a member.
	replaceTime = 20 * time.Second
	// decisionTime is how long the brokers may take to decide on a change.
	decisionTime = 5 * time.Second
)

// onMember has something done with the broker that a request names, within a time.
func (s *Server) onMember(within time.Duration, do func(context.Context, string) error) handler {
	return func(w http.ResponseWriter, r *http.Request, _ []string) {
		var request httpapi.Member
		if !decode(w, r, &request) {
			return
		}
		if request.Broker == "" {
			badRequest(w, `want {"broker": "NAME"}`)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), within)
		defer cancel()
		done(w, do(ctx, request.Broker), request)
	}
}

// resize changes how many copies and queue groups the cluster has. It answers when that is decided.
func (s *Server) resize(w http.ResponseWriter, r *http.Request, _ []string) {
	var request struct {
		Copies *int `json:"copies"`
		Groups *int `json:"groups"`
	}
	if !decode(w, r, &request) {
		return
	}
	settings := httpapi.ClusterSettings{}
	for _, n := range []struct{ given, to *int }{{request.Copies, &settings.Copies}, {request.Groups, &settings.Groups}} {
		if n.given != nil {
			*n.to = *n.given
		}
		if n.given != nil && *n.given < 1 || request.Copies == nil && request.Groups == nil {
			badRequest(w, `want {"copies": NUMBER, "groups": NUMBER}, or one of them; the least is 1`)
			return
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	done(w, s.config.Source.Resize(ctx, settings.Copies, settings.Groups), settings)
}

// place says which brokers have a queue group. It answers when that is decided.
func (s *Server) place(w http.ResponseWriter, r *http.Request, _ []string) {
	var request struct {
		Group   *uint32  `json:"group"`
		Brokers []string `json:"brokers"`
	}
	if !decode(w, r, &request) {
		return
	}
	if request.Group == nil || request.Brokers == nil {
		badRequest(w, `want {"group": NUMBER, "brokers": ["BROKER", …]}, the one that is to lead it first; without brokers the cluster chooses them`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	done(w, s.config.Source.Place(ctx, *request.Group, request.Brokers), httpapi.GroupPlace{Group: *request.Group, Brokers: request.Brokers})
}

// moveQueue has a queue go to another group. It answers when clients use it there.
func (s *Server) moveQueue(w http.ResponseWriter, r *http.Request, _ []string) {
	var m httpapi.QueueMove
	if !decode(w, r, &m) {
		return
	}
	if m.Vhost == "" || m.Queue == "" || m.Group == 0 {
		badRequest(w, `want {"vhost": "VHOST", "queue": "NAME", "group": NUMBER}`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	done(w, s.config.Source.MoveQueue(ctx, m.Vhost, m.Queue, m.Group), m)
}

// openCluster has others be able to join this broker, which is alone. It answers once they can.
func (s *Server) openCluster(w http.ResponseWriter, r *http.Request, _ []string) {
	var o httpapi.Opening
	if !decode(w, r, &o) {
		return
	}
	if o.Backbone == "" || o.Secret == "" {
		badRequest(w, `want {"backbone": "HOST:PORT", "cluster_secret": "SECRET"}, with "copies" and "groups" if they are to be others than 3`)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	err := s.config.Source.OpenCluster(ctx, Opening{Backbone: o.Backbone, Secret: o.Secret, Copies: o.Copies, Groups: o.Groups})
	done(w, err, httpapi.Opening{Backbone: o.Backbone, Copies: o.Copies, Groups: o.Groups})
}

// done answers what came of an order.
func done(w http.ResponseWriter, err error, answer any) {
	if err != nil {
		writeFailure(w, err)
		return
	}
	writeJSON(w, answer)
}
