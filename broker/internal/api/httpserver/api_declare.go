package httpserver

import (
	"errors"
	"net/http"
	"net/url"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// declareHandlers serves the changes of queues, exchanges and bindings.
type declareHandlers struct {
	*local
	source      declareSource
	control     Control
	exchangeAPI *exchangeHandlers
}

type declareSource interface {
	Queue(vhost, name string) (apitypes.Queue, []apitypes.Consumer, error)
	BindingsTo(vhost, destination string, toExchange bool) []apitypes.Binding
}

// declaration is the request body for declaring a queue or an exchange (PUT), or a binding (POST).
type declaration struct {
	Type       string    `json:"type"`
	Durable    *flag     `json:"durable"`
	AutoDelete flag      `json:"auto_delete"`
	Internal   flag      `json:"internal"`
	RoutingKey string    `json:"routing_key"`
	Arguments  arguments `json:"arguments"`
}

func (d *declaration) durable() bool { return d.Durable == nil || bool(*d.Durable) }

func (s *declareHandlers) putQueue(w http.ResponseWriter, r *http.Request, args []string) {
	var d declaration
	if !decode(w, r, &d) {
		return
	}
	table := amqp.Table(d.Arguments)
	_, _, missing := s.source.Queue(args[0], args[1])
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error {
		return c.DeclareQueue(declare.QueueSpec{Name: args[1], Durable: d.durable(), AutoDelete: bool(d.AutoDelete), Arguments: table})
	}) {
		created(w, missing == nil)
	}
}

func (s *declareHandlers) deleteQueue(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.queueExists(w, r, args) {
		return
	}
	if viewerOf(r).name == "" {
		s.change(w, r, "deleted over http", r.URL.Path, func(r *http.Request) (bool, error) {
			return false, s.control.DeleteQueue(r.Context(), args[0], args[1], isSet(r, "if-unused"), isSet(r, "if-empty"))
		})
		return
	}
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error {
		return c.DeleteQueue(args[1], isSet(r, "if-unused"), isSet(r, "if-empty"))
	}) {
		w.WriteHeader(http.StatusNoContent)
	}
}

// queueExists reports whether the queue exists, and responds with 404 if not. The check is needed
// because AMQP does not report an error when a missing queue is deleted.
func (s *declareHandlers) queueExists(w http.ResponseWriter, r *http.Request, args []string) bool {
	if !s.checkVhost(w, r, args[0]) {
		return false
	}
	_, _, err := s.source.Queue(args[0], args[1])
	if errors.Is(err, apitypes.ErrNotFound) {
		notFound(w)
		return false
	}
	return true
}

func (s *declareHandlers) purgeQueue(w http.ResponseWriter, r *http.Request, args []string) {
	if viewerOf(r).name == "" {
		s.change(w, r, "deleted over http", r.URL.Path, func(r *http.Request) (bool, error) {
			return false, s.control.PurgeQueue(r.Context(), args[0], args[1])
		})
		return
	}
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error { return c.PurgeQueue(args[1]) }) {
		w.WriteHeader(http.StatusNoContent)
	}
}

func (s *declareHandlers) putExchange(w http.ResponseWriter, r *http.Request, args []string) {
	d := declaration{Type: "direct"}
	if !decode(w, r, &d) {
		return
	}
	_, existed := s.exchangeAPI.findExchange(args[0], args[1])
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error {
		return c.DeclareExchange(declare.ExchangeSpec{
			Name: exchangeIn(args[1]), Type: d.Type, Durable: d.durable(), AutoDelete: bool(d.AutoDelete), Internal: bool(d.Internal),
			Arguments: amqp.Table(d.Arguments),
		})
	}) {
		created(w, existed)
	}
}

func (s *declareHandlers) deleteExchange(w http.ResponseWriter, r *http.Request, args []string) {
	if _, ok := s.exchangeAPI.shownExchange(w, r, args); !ok {
		return
	}
	if s.asClient(w, r, args[0], func(c *inprocess.Client) error {
		return c.DeleteExchange(exchangeIn(args[1]), isSet(r, "if-unused"))
	}) {
		w.WriteHeader(http.StatusNoContent)
	}
}

func isSet(r *http.Request, flag string) bool { return r.URL.Query().Get(flag) == "true" }

// ends holds the parts of a binding's URL path: vhost, source, destination and properties key.
type ends struct {
	vhost, source, destination string
	toExchange                 bool
	key                        string // "" selects all bindings between the source and the destination
}

func endsOf(args []string, toExchange bool) ends {
	e := ends{vhost: args[0], source: exchangeIn(args[1]), destination: args[2], toExchange: toExchange}
	if len(args) > 3 {
		e.key = args[3]
	}
	return e
}

func (e ends) binding(key string, table amqp.Table) topology.Binding {
	return topology.Binding{Source: e.source, Destination: e.destination, ToExchange: e.toExchange, RoutingKey: key, Arguments: table}
}

// between returns all bindings from e's source to e's destination.
func (s *declareHandlers) between(e ends) []apitypes.Binding {
	return filter(s.source.BindingsTo(e.vhost, e.destination, e.toExchange), func(b *apitypes.Binding) bool { return b.Source == e.source })
}

// bindingRoutes returns the routes for bindings from an exchange to a queue or another exchange.
func (s *declareHandlers) bindingRoutes(path string, toExchange bool) []route {
	with := func(h func(http.ResponseWriter, *http.Request, ends)) handler {
		return func(w http.ResponseWriter, r *http.Request, args []string) { h(w, r, endsOf(args, toExchange)) }
	}
	return []route{
		{path, managing, map[string]handler{http.MethodGet: with(s.bindingsBetween), http.MethodPost: with(s.bind)}},
		{path + "/*", managing, map[string]handler{http.MethodGet: with(s.binding), http.MethodDelete: with(s.unbind)}},
	}
}

func (s *declareHandlers) bindingsBetween(w http.ResponseWriter, r *http.Request, e ends) {
	if s.checkVhost(w, r, e.vhost) {
		writeBindings(w, r, s.between(e))
	}
}

func (s *declareHandlers) findBinding(w http.ResponseWriter, r *http.Request, e ends) (apitypes.Binding, bool) {
	if !s.checkVhost(w, r, e.vhost) {
		return apitypes.Binding{}, false
	}
	b := bindingNamed(s.between(e), e.key)
	if b == nil {
		notFound(w)
		return apitypes.Binding{}, false
	}
	return *b, true
}

func (s *declareHandlers) binding(w http.ResponseWriter, r *http.Request, e ends) {
	if b, ok := s.findBinding(w, r, e); ok {
		writeObject(w, r, newBindingView(&b))
	}
}

// bind creates a binding and returns its properties key in the Location header.
func (s *declareHandlers) bind(w http.ResponseWriter, r *http.Request, e ends) {
	var d declaration
	if !decode(w, r, &d) {
		return
	}
	table := amqp.Table(d.Arguments)
	if s.asClient(w, r, e.vhost, func(c *inprocess.Client) error { return c.Bind(e.binding(d.RoutingKey, table)) }) {
		w.Header().Set("Location", url.PathEscape(e.destination)+"/"+url.PathEscape(propertiesKey(d.RoutingKey, jsonTable(table))))
		w.WriteHeader(http.StatusCreated)
	}
}

func (s *declareHandlers) unbind(w http.ResponseWriter, r *http.Request, e ends) {
	b, ok := s.findBinding(w, r, e)
	if !ok {
		return
	}
	if s.asClient(w, r, e.vhost, func(c *inprocess.Client) error { return c.Unbind(e.binding(b.RoutingKey, b.Arguments)) }) {
		w.WriteHeader(http.StatusNoContent)
	}
}

// queueAction accepts a request to synchronise a queue's mirrors. It does nothing, because mirrors
// synchronise continuously.
func (s *declareHandlers) queueAction(w http.ResponseWriter, r *http.Request, args []string) {
	var body struct{ Action string }
	if !decode(w, r, &body) || !s.queueExists(w, r, args) {
		return
	}
	if body.Action != "sync" && body.Action != "cancel_sync" {
		badRequest(w, "action: want sync or cancel_sync")
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
