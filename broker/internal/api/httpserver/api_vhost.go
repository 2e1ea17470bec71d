package httpserver

import (
	"errors"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// vhostHandlers serves vhosts.
type vhostHandlers struct {
	*local
	source           vhostSource
	defaultQueueType string
}

type vhostSource interface {
	Queues() []apitypes.Queue // in any order
	QueueNames() []apitypes.QueueName
}

func (s *vhostHandlers) vhosts(w http.ResponseWriter, r *http.Request, _ []string) {
	viewer := viewerOf(r)
	list := filter(read(s.topology, (*topology.State).Vhosts), func(v *topology.Vhost) bool { return viewer.has(monitoring) || viewer.mayAccess(v.Name) })
	writeList(w, r, list, func(v *topology.Vhost) string { return v.Name }, s.vhostViewer())
}

func (s *vhostHandlers) vhost(w http.ResponseWriter, r *http.Request, args []string) {
	if v, there := s.findVhost(args[0]); checkFound(w, there) {
		writeObject(w, r, s.vhostViewer()(&v))
	}
}

// vhostViewer returns a function that builds a vhost's view. vhostViewer sums the counts of the
// queues only once, no matter how often the returned function is called.
func (s *vhostHandlers) vhostViewer() func(*topology.Vhost) apitypes.Vhost {
	sums := s.vhostSums()
	recents := s.sampler.Vhosts()
	protected := s.protectedVhosts()
	tracing := read(s.topology, tracingVhosts)
	state := map[string]string{}
	for _, b := range s.brokers() {
		if b.Running {
			state[b.Name] = "running"
		}
	}
	return func(v *topology.Vhost) apitypes.Vhost {
		tags := notNil(v.Tags)
		sum, recently := sums[v.Name], recents[v.Name]
		return apitypes.Vhost{
			Name: v.Name, Description: v.Description, Tags: tags, QueueType: v.QueueType(s.defaultQueueType),
			Metadata: apitypes.VhostMetadata{Description: v.Description, Tags: tags},
			Messages: sum.Ready + sum.Unacked + sum.Delayed, Ready: sum.Ready, Unacked: sum.Unacked, Delayed: sum.Delayed,
			MessagesDetails: recently.Messages(), ReadyDetails: recently.Ready(),
			UnackedDetails: recently.Unacked(), DelayedDetails: recently.Delayed(),
			MessageStats: *recently.Stats(&sum.Counters), Protected: protected[v.Name],
			ClusterState: state, Tracing: slices.Contains(tracing, v.Name),
		}
	}
}

// vhostSums sums the counts of each vhost's queues. If there are many queues, it returns the sums
// from the last sample instead.
func (s *vhostHandlers) vhostSums() map[string]sampling.Counts {
	sums := make(map[string]sampling.Counts)
	if len(s.source.QueueNames()) >= manyQueues {
		for name, recently := range s.sampler.Vhosts() {
			sums[name] = recently.Counts()
		}
		return sums
	}
	for _, q := range s.source.Queues() {
		sum := sums[q.Vhost]
		sum.Add(&q)
		sums[q.Vhost] = sum
	}
	return sums
}

// notNil replaces a nil list by an empty one, which JSON prints as [].
func notNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// inPath reports whether such a path selects the vhost. A path without a vhost selects all.
func inPath(args []string, vhost string) bool { return len(args) == 0 || args[0] == vhost }

// shownVhosts returns a function that reports whether the path selects a vhost, and the viewer may access it.
func shownVhosts(r *http.Request, args []string) func(vhost string) bool {
	mayAccess := viewerOf(r).cachedMayAccess()
	return func(vhost string) bool { return inPath(args, vhost) && mayAccess(vhost) }
}

// vhostRequest is the body of PUT /api/vhosts/NAME.
type vhostRequest struct {
	Description string  `json:"description"`
	Tags        tagList `json:"tags"`
	QueueType   *string `json:"default_queue_type"`
	Tracing     any     `json:"tracing"`
}

func (v *vhostRequest) startsTracing() bool { return v.Tracing == true || v.Tracing == "true" }

// problem returns the reason why the request is invalid, or "" if there is none.
func (v *vhostRequest) problem() string {
	switch v.Tracing {
	case nil, false, "false", true, "true":
	default:
		return "tracing: want true or false"
	}
	if v.QueueType == nil {
		return ""
	}
	switch *v.QueueType {
	case "", "classic", "quorum", "stream":
	case "undefined": // In RabbitMQ, this value means that the vhost has no default.
		*v.QueueType = ""
	default:
		return "default_queue_type: want classic, quorum or stream"
	}
	return ""
}

// putVhost creates a vhost or updates its metadata. The body is optional. The creator gets full
// permissions in a new vhost.
func (s *vhostHandlers) putVhost(w http.ResponseWriter, r *http.Request, args []string) {
	var body vhostRequest
	if !decode(w, r, &body) || !checkValid(w, body.problem()) {
		return
	}
	v, exists := s.findVhost(args[0])
	v.Name, v.Description, v.Tags = args[0], body.Description, body.Tags.tags
	if body.QueueType != nil { // Otherwise the vhost keeps its default queue type, as in RabbitMQ.
		v.DefaultQueueType = *body.QueueType
	}
	ops := topology.AppendPutVhost(nil, v)
	if body.Tracing != nil {
		ops = topology.AppendPutParameter(ops, parameters.Tracing(v.Name, body.startsTracing()))
	}
	if creator := viewerOf(r).topologyName(); !exists && creator != "" {
		ops = topology.AppendPutPermission(ops, users.Permission{User: creator, Vhost: v.Name, Configure: ".*", Write: ".*", Read: ".*"})
	}
	s.apply(w, r, "vhost put over http", v.Name, edit{ops: ops, creates: !exists}, "tags", v.Tags)
}

// protection is the name of the parameter that protects a vhost from deletion. The parameter's
// Component is empty.
const protection = "protected_from_deletion"

func (s *vhostHandlers) protectedVhosts() map[string]bool {
	protected := make(map[string]bool)
	for _, p := range read(s.topology, allParameters) {
		if p.Component == "" && p.Vhost != "" && p.Name == protection {
			protected[p.Vhost] = true
		}
	}
	return protected
}

// setProtection returns a handler that stores the parameter protection, or deletes it if the value is "".
func (s *vhostHandlers) setProtection(did, value string) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		if !checkFound(w, s.hasVhost(args[0])) {
			return
		}
		ops := topology.AppendPutParameter(nil, parameters.Parameter{Vhost: args[0], Name: protection, Value: value})
		s.change(w, r, did, args[0], func(r *http.Request) (bool, error) {
			_, err := s.submit(r.Context(), edit{ops: ops, creates: value != "" && !s.protectedVhosts()[args[0]]})
			if errors.Is(err, apitypes.ErrNotFound) { // The vhost was not protected.
				err = nil
			}
			return false, err
		})
	}
}

// checkUnprotected reports whether a vhost may be deleted. If not, it answers the request.
func (s *vhostHandlers) checkUnprotected(w http.ResponseWriter, vhost string) bool {
	isProtected := s.protectedVhosts()[vhost]
	if isProtected {
		writeError(w, http.StatusPreconditionFailed, "precondition_failed", "Refusing to delete virtual host '"+vhost+"' because it is protected from deletion")
	}
	return !isProtected
}

func (s *vhostHandlers) deleteVhost(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkUnprotected(w, args[0]) {
		return
	}
	s.change(w, r, "vhost deleted over http", args[0], func(r *http.Request) (bool, error) {
		return false, s.topology.DeleteVhost(r.Context(), args[0])
	})
}
