package httpserver

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// exchangeHandlers serves the lists of exchanges and bindings.
type exchangeHandlers struct {
	*local
	source exchangeSource
	peers  *peers
}

type exchangeSource interface {
	// BindingsTo returns the bindings to one queue or exchange, in any order.
	BindingsTo(vhost, destination string, toExchange bool) []apitypes.Binding
	Exchanges() []apitypes.Exchange
	Bindings() []apitypes.Binding // in any order
}

// defaultExchange stands for the default exchange in URL paths, because the real name is empty.
const defaultExchange = "amq.default"

func exchangeName(e *apitypes.Exchange) string { return e.Name }

func (s *exchangeHandlers) sortedExchanges(wanted func(*apitypes.Exchange) bool) []apitypes.Exchange {
	list := filter(s.source.Exchanges(), wanted)
	base.Sort(list, func(a, b apitypes.Exchange) int { return a.Key().Compare(b.Key()) })
	return list
}

func (s *exchangeHandlers) exchanges(w http.ResponseWriter, r *http.Request, args []string) {
	in := shownVhosts(r, args)
	if s.checkPath(w, r, args) {
		list := s.sortedExchanges(func(e *apitypes.Exchange) bool { return in(e.Vhost) })
		writeList(w, r, list, exchangeName, s.exchangeViewer(w, r))
	}
}

// exchangeViewer returns a function that builds an exchange's view, including the counters of all
// brokers. The HTTP request may be for one exchange or for a list.
func (s *exchangeHandlers) exchangeViewer(w http.ResponseWriter, r *http.Request) func(*apitypes.Exchange) apitypes.Exchange {
	if ownOnly(r) {
		return s.exchangeView
	}
	s.sampler.Demand() // Start sampling the rates. Sampling also drops the stored totals of deleted exchanges.
	others := make(map[apitypes.QueueName]*apitypes.ExchangeStats)
	path, asked := pathOf(r)+"?columns=name,vhost,message_stats", time.Now()
	replies := s.peers.askOthers(w, r, path)
	silent := silentOf(replies) != nil
	for _, a := range replies {
		var list []apitypes.Exchange
		if bytes.HasPrefix(a.body, []byte("{")) {
			a.body = slices.Concat([]byte("["), a.body, []byte("]"))
		}
		if !a.decode(&list) {
			continue
		}
		for i := range list {
			name := list[i].Key()
			s.sampler.Peers().Take(name, a.broker, asked, list[i].MessageStats.Totals())
			if others[name] == nil {
				others[name] = &apitypes.ExchangeStats{}
			}
			others[name].Add(&list[i].MessageStats)
		}
	}
	return func(e *apitypes.Exchange) apitypes.Exchange {
		v, name := s.exchangeView(e), e.Key()
		if more := others[name]; more != nil {
			v.MessageStats.Add(more)
		}
		s.sampler.Peers().AddTo(name, v.MessageStats.Totals())
		if silent {
			v.MessageStats.InDetails.Rate, v.MessageStats.OutDetails.Rate = apitypes.UnknownRate(), apitypes.UnknownRate()
		}
		return v
	}
}

// exchangeIn converts a path segment to an exchange name.
func exchangeIn(name string) string {
	if name == defaultExchange {
		return ""
	}
	return name
}

// findExchange looks up an exchange by the vhost and name in a path.
func (s *exchangeHandlers) findExchange(vhost, name string) (apitypes.Exchange, bool) {
	name = exchangeIn(name)
	list := s.sortedExchanges(func(e *apitypes.Exchange) bool { return e.Vhost == vhost && e.Name == name })
	if len(list) == 0 {
		return apitypes.Exchange{}, false
	}
	return list[0], true
}

func (s *exchangeHandlers) exchange(w http.ResponseWriter, r *http.Request, args []string) {
	if e, ok := s.shownExchange(w, r, args); ok {
		writeObject(w, r, s.exchangeViewer(w, r)(&e))
	}
}

// shownExchange is like findExchange, but writes an error response if the exchange is missing or
// the requesting user may not see it.
func (s *exchangeHandlers) shownExchange(w http.ResponseWriter, r *http.Request, args []string) (apitypes.Exchange, bool) {
	if !s.checkVhost(w, r, args[0]) {
		return apitypes.Exchange{}, false
	}
	e, ok := s.findExchange(args[0], args[1])
	return e, checkFound(w, ok)
}

// exchangeBindings lists the bindings from or to an exchange. The path's last segment selects the
// direction.
func (s *exchangeHandlers) exchangeBindings(w http.ResponseWriter, r *http.Request, args []string) {
	e, ok := s.shownExchange(w, r, args)
	if !ok {
		return
	}
	if strings.HasSuffix(strings.TrimSuffix(r.URL.Path, "/"), "/source") {
		writeBindings(w, r, s.bindingsWhere(func(b *apitypes.Binding) bool { return b.Vhost == e.Vhost && b.Source == e.Name }))
	} else {
		writeBindings(w, r, s.source.BindingsTo(e.Vhost, e.Name, true))
	}
}

func (s *exchangeHandlers) bindings(w http.ResponseWriter, r *http.Request, args []string) {
	in := shownVhosts(r, args)
	if s.checkPath(w, r, args) {
		writeBindings(w, r, s.bindingsWhere(func(b *apitypes.Binding) bool { return in(b.Vhost) }))
	}
}

func (s *exchangeHandlers) bindingsWhere(wanted func(*apitypes.Binding) bool) []apitypes.Binding {
	return filter(s.source.Bindings(), wanted)
}

func writeBindings(w http.ResponseWriter, r *http.Request, list []apitypes.Binding) {
	writeUnsorted(w, r, list, compareBindings, func(b *apitypes.Binding) string { return b.Destination }, newBindingView)
}

// compareBindings orders bindings in lists. It does not use cmp.Or, which would compare all fields
// even after the first difference.
func compareBindings(a, b apitypes.Binding) int {
	switch {
	case a.Vhost != b.Vhost:
		return strings.Compare(a.Vhost, b.Vhost)
	case a.Source != b.Source:
		return strings.Compare(a.Source, b.Source)
	case a.Destination != b.Destination:
		return strings.Compare(a.Destination, b.Destination)
	case a.RoutingKey != b.RoutingKey:
		return strings.Compare(a.RoutingKey, b.RoutingKey)
	case a.ToExchange() == b.ToExchange():
		return strings.Compare(a.EncodedArguments, b.EncodedArguments)
	case a.ToExchange():
		return 1
	}
	return -1
}
