package httpserver

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func (s *Server) vhosts(w http.ResponseWriter, r *http.Request, _ []string) {
	viewer := viewerOf(r)
	list := filter(s.config.Source.Vhosts(), func(v *topology.Vhost) bool { return viewer.has(monitoring) || viewer.mayAccess(v.Name) })
	slices.SortFunc(list, func(a, b topology.Vhost) int { return cmp.Compare(a.Name, b.Name) })
	writeList(w, r, list, func(v *topology.Vhost) string { return v.Name }, s.vhostViewer())
}

func (s *Server) vhost(w http.ResponseWriter, r *http.Request, args []string) {
	if v, ok := s.findVhost(args[0]); ok {
		writeObject(w, r, s.vhostViewer()(&v))
	} else {
		notFound(w)
	}
}

func (s *Server) findVhost(name string) (topology.Vhost, bool) {
	list := s.config.Source.Vhosts()
	i := slices.IndexFunc(list, func(v topology.Vhost) bool { return v.Name == name })
	if i < 0 {
		return topology.Vhost{}, false
	}
	return list[i], true
}

// vhostViewer returns a function that builds a vhost's view. vhostViewer sums the counts of the
// queues only once, no matter how often the returned function is called.
func (s *Server) vhostViewer() func(*topology.Vhost) apitypes.Vhost {
	sums := s.vhostSums()
	recents, protected := s.rates.vhosts(), s.protectedVhosts()
	state := map[string]string{}
	for _, b := range s.brokers() {
		if b.Running {
			state[b.Name] = "running"
		}
	}
	return func(v *topology.Vhost) apitypes.Vhost {
		tags, sum, recently := notNil(v.Tags), sums[v.Name], recent{rate: recents[v.Name]}
		if sum == nil {
			sum = &queueSample{}
		}
		return apitypes.Vhost{
			Name: v.Name, Description: v.Description, Tags: tags, QueueType: v.QueueType(s.config.DefaultQueueType),
			Metadata: apitypes.VhostMetadata{Description: v.Description, Tags: tags},
			Messages: sum.messages(), Ready: sum.ready, Unacked: sum.unacked, Delayed: sum.delayed, DelayedDetails: recently.delayed(),
			MessagesDetails: recently.messages(), ReadyDetails: recently.ready(), UnackedDetails: recently.unacked(),
			MessageStats: *recently.stats(&sum.Counters), Protected: protected[v.Name],
			ClusterState: state,
		}
	}
}

// vhostSums sums the counts of each vhost's queues. If there are many queues, it returns the sums
// from the last sample instead.
func (s *Server) vhostSums() map[string]*queueSample {
	sums := make(map[string]*queueSample)
	if len(s.config.Source.QueueNames()) >= manyQueues {
		for name, recently := range s.rates.vhosts() {
			sums[name] = &recently.after
		}
		return sums
	}
	for _, q := range s.config.Source.Queues() {
		if sums[q.Vhost] == nil {
			sums[q.Vhost] = &queueSample{}
		}
		sums[q.Vhost].add(newQueueSample(&q))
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

// checkVhost reports whether the vhost exists and the requesting user may access it. If not, it
// responds with 404 or 401.
func (s *Server) checkVhost(w http.ResponseWriter, r *http.Request, name string) bool {
	if _, ok := s.findVhost(name); !ok {
		notFound(w)
		return false
	}
	if !viewerOf(r).mayAccess(name) {
		refuse(w, "User not authorised to access virtual host")
		return false
	}
	return true
}

// vhostRequest is the body of PUT /api/vhosts/NAME.
type vhostRequest struct {
	Description string  `json:"description"`
	Tags        tagList `json:"tags"`
	QueueType   *string `json:"default_queue_type"`
	Tracing     any     `json:"tracing"`
}

// problem returns the reason why the request is invalid or unsupported, or "" if there is none.
func (v *vhostRequest) problem() string {
	switch v.Tracing {
	case nil, false, "false":
	case true, "true":
		return "tracing: MirrorMQ does not support message tracing"
	default:
		return "tracing: want true or false"
	}
	if v.QueueType == nil {
		return ""
	}
	switch *v.QueueType {
	case "", "classic", "quorum":
	case "undefined": // In RabbitMQ, this value means that the vhost has no default.
		*v.QueueType = ""
	default:
		return "default_queue_type: want classic or quorum"
	}
	return ""
}

// wantedVhost builds the requested vhost.
func (s *Server) wantedVhost(name string, r *vhostRequest) topology.Vhost {
	v := topology.Vhost{Name: name, Description: r.Description, Tags: r.Tags.tags}
	if r.QueueType != nil {
		v.DefaultQueueType = *r.QueueType
	} else if existing, ok := s.findVhost(name); ok { // Keep the vhost's default queue type, as RabbitMQ does.
		v.DefaultQueueType = existing.DefaultQueueType
	}
	return v
}

// putVhost creates a vhost or updates its metadata. The body is optional.
func (s *Server) putVhost(w http.ResponseWriter, r *http.Request, args []string) {
	var body vhostRequest
	if !decode(w, r, &body) {
		return
	}
	if problem := body.problem(); problem != "" {
		badRequest(w, problem)
		return
	}
	v := s.wantedVhost(args[0], &body)
	creator := viewerOf(r).name
	s.change(w, r, "vhost put over http", v.Name, func(r *http.Request) (bool, error) {
		return s.config.Source.PutVhost(r.Context(), v, creator)
	})
}

// protection is the name of the parameter that protects a vhost from deletion. The parameter's
// Component is empty.
const protection = "protected_from_deletion"

func (s *Server) protectedVhosts() map[string]bool {
	protected := make(map[string]bool)
	for _, p := range s.config.Source.Parameters() {
		if p.Component == "" && p.Vhost != "" && p.Name == protection {
			protected[p.Vhost] = true
		}
	}
	return protected
}

// protectVhost protects a vhost from deletion.
func (s *Server) protectVhost(w http.ResponseWriter, r *http.Request, args []string) {
	s.setProtection(w, r, args[0], "vhost protected over http", func(ctx context.Context, p topology.Parameter) error {
		_, err := s.config.Source.PutParameter(ctx, p)
		return err
	})
}

func (s *Server) unprotectVhost(w http.ResponseWriter, r *http.Request, args []string) {
	s.setProtection(w, r, args[0], "vhost protection removed over http", s.config.Source.DeleteParameter)
}

func (s *Server) setProtection(w http.ResponseWriter, r *http.Request, vhost, did string, set func(context.Context, topology.Parameter) error) {
	if _, there := s.findVhost(vhost); !there {
		notFound(w)
		return
	}
	s.change(w, r, did, vhost, func(r *http.Request) (bool, error) {
		err := set(r.Context(), topology.Parameter{Vhost: vhost, Name: protection, Value: "true"})
		if errors.Is(err, apitypes.ErrNotFound) { // The vhost was not protected.
			err = nil
		}
		return false, err
	})
}

func (s *Server) deleteVhost(w http.ResponseWriter, r *http.Request, args []string) {
	if s.protectedVhosts()[args[0]] {
		writeError(w, http.StatusPreconditionFailed, "precondition_failed", "Refusing to delete virtual host '"+args[0]+"' because it is protected from deletion")
		return
	}
	s.change(w, r, "vhost deleted over http", args[0], func(r *http.Request) (bool, error) {
		return false, s.config.Source.DeleteVhost(r.Context(), args[0])
	})
}
