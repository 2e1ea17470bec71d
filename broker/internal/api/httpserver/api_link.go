package httpserver

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// linkHandlers serves shovels and federation links.
type linkHandlers struct {
	*local
	peers        *peers
	parameterAPI *parameterHandlers
}

// linkRoutes returns MirrorMQ's routes for links of all kinds, and RabbitMQ's routes for shovels and
// federation links.
func (s *linkHandlers) linkRoutes() []route {
	return []route{
		{"links", managing, onGet(s.links)},
		{"links/*", managing, onGet(s.links)},
		{"links/*/*/*/restart", managing, onPost(s.restartLink)},
		{"static-shovels/*/restart", administrating, onPost(s.restartStaticShovel)},
		{"health/checks/links", monitoring, onGet(s.checkLinks)},
		{"health/checks/links/*", monitoring, onGet(s.checkLinks)},
		{"shovels", monitoring, onGet(s.shovels)},
		{"shovels/*", monitoring, onGet(s.shovels)},
		{"shovels/vhost/*/*", managing, map[string]handler{
			http.MethodGet: only(monitoring, s.shovel), http.MethodDelete: only(policymaking, s.deleteShovel),
		}},
		{"shovels/vhost/*/*/restart", policymaking, onDelete(s.restartShovel)},
		{"federation-links", managing, onGet(s.federationLinks(false))},
		{"federation-links/state/down", managing, onGet(s.federationLinks(true))},
		{"federation-links/*", managing, onGet(s.federationLinks(false))},
		{"federation-links/*/state/down", managing, onGet(s.federationLinks(true))},
		{"federation-links/vhost/*/*/*/restart", policymaking, onDelete(s.restartFederationLink)},
	}
}

func linkID(l *apitypes.Link) linkstate.LinkID {
	return linkstate.LinkID{Vhost: l.Vhost, Kind: l.Kind, Name: l.Name, Upstream: l.Upstream}
}

func linkName(l *apitypes.Link) string { return l.Name }

// listLinks returns one of the engine's lists. A starting broker has no links yet.
func (s *linkHandlers) listLinks(list func(Links) []apitypes.Link) []apitypes.Link {
	jobs, err := s.openJobs()
	if err != nil {
		return nil
	}
	return list(jobs.Links)
}

// gatherLinks returns the links of the cluster that the viewer may see, sorted. If args is not empty,
// its first element selects a vhost. For a bad vhost, gatherLinks writes the error response and
// returns false.
func (s *linkHandlers) gatherLinks(w http.ResponseWriter, r *http.Request, args []string) ([]apitypes.Link, bool) {
	if !s.checkPath(w, r, args) {
		return nil, false
	}
	v := viewerOf(r)
	own := users.OwnerLabel(v.owner())
	in, seesAll := shownVhosts(r, args), v.has(monitoring) || v.has(policymaking)
	visible := func(l *apitypes.Link) bool {
		if l.Static { // As in RabbitMQ.
			return len(args) == 0 && v.has(administrating)
		}
		return in(l.Vhost) && (seesAll || l.Owner == own || l.Kind == apitypes.LinkMove)
	}
	var list []apitypes.Link
	if ownOnly(r) {
		list = filter(s.listLinks(Links.Statuses), visible)
	} else {
		list = filter(s.listLinks(Links.Planned), visible)
		s.addStatuses(w, r, list)
	}
	base.Sort(list, func(a, b apitypes.Link) int { return a.Compare(&b) })
	return list, true
}

// addStatuses replaces each planned link with the status that the link's broker reports. It ignores
// a report from any other broker, because that broker is about to close the link.
func (s *linkHandlers) addStatuses(w http.ResponseWriter, r *http.Request, planned []apitypes.Link) {
	asked := slices.DeleteFunc(s.peers.names(), func(broker string) bool {
		return !slices.ContainsFunc(planned, func(l apitypes.Link) bool { return l.Node == broker })
	})
	reports := make(map[string]map[linkstate.LinkID]*apitypes.Link) // by broker
	add := func(broker string, statuses []apitypes.Link) {
		reports[broker] = make(map[linkstate.LinkID]*apitypes.Link)
		for i := range statuses {
			reports[broker][linkID(&statuses[i])] = &statuses[i]
		}
	}
	add(s.self(), s.listLinks(Links.Statuses))
	for _, a := range s.peers.ask(w, r, inquiry{path: "links", to: asked}) {
		var statuses []apitypes.Link
		if a.decode(&statuses) {
			add(a.broker, statuses)
		}
	}
	for i := range planned {
		l := &planned[i]
		report, answered := reports[l.Node]
		switch status := report[linkID(l)]; {
		case l.State == apitypes.LinkStopped: // The planned link already has the reason, from the topology.
		case status != nil:
			*l = *status
		case l.Node != "" && !answered:
			l.State, l.Reason = apitypes.LinkUnknown, "its broker "+l.Node+" does not answer"
		}
	}
}

func (s *linkHandlers) links(w http.ResponseWriter, r *http.Request, args []string) {
	if list, ok := s.gatherLinks(w, r, args); ok {
		writeList(w, r, list, linkName, itself)
	}
}

func (s *linkHandlers) restartLink(w http.ResponseWriter, r *http.Request, args []string) {
	id := linkstate.LinkID{Vhost: args[0], Kind: args[1], Name: args[2], Upstream: r.URL.Query().Get("upstream")}
	s.restart(w, r, id.Vhost, func(l *apitypes.Link) bool { return linkID(l) == id })
}

// restart restarts the first link in the vhost that the predicate accepts. Policymakers and the
// link's owner may do so.
func (s *linkHandlers) restart(w http.ResponseWriter, r *http.Request, vhost string, matches func(*apitypes.Link) bool) {
	if !s.checkVhost(w, r, vhost) {
		return
	}
	v := viewerOf(r)
	found := filter(s.listLinks(Links.Planned), func(l *apitypes.Link) bool { return l.Vhost == vhost && matches(l) })
	switch {
	case !v.has(policymaking) && (len(found) == 0 || found[0].Owner != users.OwnerLabel(v.owner())):
		refuse(w, refusals[policymaking])
	case len(found) == 0:
		notFound(w)
	default:
		s.change(w, r, "link restarted over http", found[0].String(), func(r *http.Request) (bool, error) {
			return false, s.restartOne(r.Context(), linkID(&found[0]), v.owner(), v.has(administrating))
		})
	}
}

// restartOne restarts a link on any broker. Its error wraps the one of package apitypes that gives the status.
func (s *linkHandlers) restartOne(ctx context.Context, id linkstate.LinkID, user string, isAdministrator bool) error {
	jobs, err := s.servingJobs()
	if err != nil {
		return err
	}
	ctx, cancel := jobs.Life.CallContext(ctx)
	defer cancel()
	err = jobs.Links.Restart(ctx, id, user, isAdministrator)
	switch {
	case errors.Is(err, links.ErrNotFound):
		return apitypes.ErrNotFound
	case errors.Is(err, links.ErrNoOwner):
		return apitypes.Forbidden("%w", err)
	}
	return err
}

// checkLinks is a health check that fails while any link is down. No other check looks at links,
// so that the failure of a remote site takes no broker out of service.
func (s *linkHandlers) checkLinks(w http.ResponseWriter, r *http.Request, args []string) {
	list, ok := s.gatherLinks(w, r, args)
	if !ok {
		return
	}
	var answer object
	if down := filter(list, (*apitypes.Link).Down); len(down) > 0 {
		answer = failed("There are links that are down", "links", down)
	} else if all, ok := s.gatherLinks(w, s.withViewer(r, nil), args); !ok {
		return
	} else if len(filter(all, (*apitypes.Link).Down)) > 0 {
		answer = failed("There are links that are down, but this user may not see them", "links", []apitypes.Link{})
	}
	writeCheck(w, answer)
}
