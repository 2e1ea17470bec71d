package httpserver

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// definitionHandlers serves the export and import of definitions.
type definitionHandlers struct {
	*local
	source           definitionSource
	defaultQueueType string
	release          string
	exchangeAPI      *exchangeHandlers
	parameterAPI     *parameterHandlers
}

type definitionSource interface {
	Queues() []apitypes.Queue // in any order
	// Import applies the definitions atomically. An ErrInvalid or ErrRefused error names the object
	// that was not accepted. Existing users, permissions, policies, limits and parameters are
	// overwritten; other existing objects are kept even if they differ from the file. The user named in
	// "by" gets full permissions in new vhosts.
	Import(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, error)
	Bindings() []apitypes.Binding // in any order
}

// importTime is the timeout for an import. It is shorter than the response's write timeout.
const importTime = 30 * time.Second

// exportFile holds all declared objects, in RabbitMQ's export format.
type exportFile struct {
	RabbitVersion   string `json:"rabbit_version"`
	RabbitMQVersion string `json:"rabbitmq_version"`
	ProductName     string `json:"product_name"`
	ProductVersion  string `json:"product_version"`

	Users       []userDefinition      `json:"users,omitzero"`
	Vhosts      []vhostDefinition     `json:"vhosts,omitempty"`
	Permissions []apitypes.Permission `json:"permissions,omitempty"`
	Queues      []queueDefinition     `json:"queues"`
	Exchanges   []exchangeDefinition  `json:"exchanges"`
	Bindings    []bindingDefinition   `json:"bindings"`

	Policies []policyDefinition `json:"policies"`
	// Parameters includes operator policies and vhost limits.
	Parameters       []apitypes.Parameter       `json:"parameters"`
	GlobalParameters []apitypes.GlobalParameter `json:"global_parameters,omitzero"`
	TopicPermissions []apitypes.TopicPermission `json:"topic_permissions,omitzero"`
}

type policyDefinition struct {
	Vhost string `json:"vhost,omitempty"`
	Name  string `json:"name"`
	policyRequest
}

type userDefinition struct {
	Name string `json:"name"`
	userRequest
}

type vhostDefinition struct {
	Name string `json:"name"`
	vhostRequest
	// Metadata repeats the fields of vhostRequest, because some RabbitMQ releases use only Metadata.
	Metadata *vhostRequest `json:"metadata,omitempty"`
}

// definedArguments holds an object's arguments in the encoding of package amqpjson. RabbitMQ ignores the types.
type definedArguments struct {
	Arguments json.RawMessage `json:"arguments"`
	Types     json.RawMessage `json:"argument_types,omitempty"`
}

func defineArguments(table amqp.Table) definedArguments {
	return definedArguments{amqpjson.API.AppendValue(nil, table), amqpjson.API.AppendTypes(nil, table)}
}

// table returns the arguments, or says why they are invalid.
func (a *definedArguments) table() (_ amqp.Table, problem string) {
	table, err := parseArguments(a.Arguments, a.Types)
	if err != nil {
		return nil, err.Error()
	}
	return table, ""
}

type queueDefinition struct {
	Name       string `json:"name"`
	Vhost      string `json:"vhost,omitempty"`
	Durable    *bool  `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	definedArguments
	// RabbitMQ ignores these two.
	Overrides arguments `json:"overrides,omitempty"`
	Paused    bool      `json:"paused,omitempty"`
}

type exchangeDefinition struct {
	Name       string `json:"name"`
	Vhost      string `json:"vhost,omitempty"`
	Type       string `json:"type"`
	Durable    *bool  `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Internal   bool   `json:"internal"`
	definedArguments
}

type bindingDefinition struct {
	Source          string `json:"source"`
	Vhost           string `json:"vhost,omitempty"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	RoutingKey      string `json:"routing_key"`
	definedArguments
}

// export writes the definitions of the cluster, or of one vhost. The export of one vhost omits the
// vhost's name.
func (s *definitionHandlers) export(w http.ResponseWriter, r *http.Request, args []string) {
	d := exportFile{
		RabbitVersion: apitypes.FollowedRabbitMQ, RabbitMQVersion: apitypes.FollowedRabbitMQ, ProductName: "MirrorMQ", ProductVersion: s.release,
		Queues: []queueDefinition{}, Exchanges: []exchangeDefinition{}, Bindings: []bindingDefinition{},
		Policies: []policyDefinition{}, Parameters: []apitypes.Parameter{},
	}
	if !s.checkPath(w, r, args) {
		return
	}
	in := func(vhost string) bool { return inPath(args, vhost) }
	named := func(vhost string) string { return vhost }
	if len(args) > 0 {
		named = func(string) string { return "" }
	} else {
		s.exportAccess(&d)
	}
	queues := filter(s.source.Queues(), func(q *apitypes.Queue) bool { return in(q.Vhost) && !q.Exclusive })
	base.Sort(queues, compareQueues)
	kept := make(map[apitypes.QueueName]bool)
	for _, q := range queues {
		kept[q.Key()] = true
		table := amqp.Table{}
		maps.Copy(table, q.Arguments)
		table["x-queue-type"] = q.Type // The vhost's default queue type may have changed since the queue was declared.
		d.Queues = append(d.Queues, queueDefinition{q.Name, named(q.Vhost), &q.Durable, q.AutoDelete, defineArguments(table), q.Overrides, q.Paused})
	}
	for _, x := range s.exchangeAPI.sortedExchanges(func(x *apitypes.Exchange) bool { return in(x.Vhost) && !predeclared(x.Name) }) {
		d.Exchanges = append(d.Exchanges, exchangeDefinition{
			x.Name, named(x.Vhost), x.Type, &x.Durable, x.AutoDelete, x.Internal, defineArguments(x.Arguments),
		})
	}
	for _, p := range read(s.topology, (*topology.State).Policies) {
		if in(p.Vhost) && !p.Operator {
			d.Policies = append(d.Policies, policyDefinition{named(p.Vhost), p.Name, newPolicyRequest(&p)})
		}
	}
	for _, p := range s.parameterAPI.allParameters() {
		if in(p.Vhost) {
			p.Vhost = named(p.Vhost)
			d.Parameters = append(d.Parameters, newParameterView(&p))
		}
	}
	bindings := s.source.Bindings()
	base.Sort(bindings, compareExported)
	for _, b := range bindings {
		if in(b.Vhost) && b.Source != "" && (b.ToExchange() || kept[apitypes.QueueName{Vhost: b.Vhost, Name: b.Destination}]) {
			d.Bindings = append(d.Bindings, bindingDefinition{
				b.Source, named(b.Vhost), b.Destination, b.DestinationType, amqpjson.Escape(b.RoutingKey), defineArguments(b.Arguments),
			})
		}
	}
	writeJSON(w, d)
}

// compareExported orders the bindings in an export: an exchange's bindings to queues come before
// its bindings to exchanges.
func compareExported(a, b apitypes.Binding) int {
	if a.ToExchange() != b.ToExchange() {
		a.Destination, a.RoutingKey = b.Destination, b.RoutingKey
	}
	return compareBindings(a, b)
}

func predeclared(exchange string) bool { return exchange == "" || strings.HasPrefix(exchange, "amq.") }

func (s *definitionHandlers) exportAccess(d *exportFile) {
	d.Users = []userDefinition{} // A cluster without users exports an empty list.
	for _, v := range read(s.topology, userViews) {
		d.Users = append(d.Users, userDefinition{v.Name, userRequest{Hash: &v.Hash, Algorithm: v.Algorithm, Tags: tagList{true, v.Tags}, Limits: marshal(v.Limits)}})
	}
	for _, v := range read(s.topology, (*topology.State).Vhosts) {
		kind := v.QueueType(s.defaultQueueType)
		says := vhostRequest{Description: v.Description, Tags: tagList{true, notNil(v.Tags)}, QueueType: &kind, Tracing: false}
		d.Vhosts = append(d.Vhosts, vhostDefinition{v.Name, says, &says})
	}
	d.Permissions = views(read(s.topology, allPermissions), newPermissionView)
	d.TopicPermissions = views(read(s.topology, allTopicPermissions), newTopicPermissionView)
	globals := slices.DeleteFunc(s.parameterAPI.keptGlobalParameters(), func(p parameters.Parameter) bool { return p.IsLevelHold() })
	d.GlobalParameters = views(globals, newGlobalParameterView)
}

// requestedDefinitions reads the file of an import. If it is invalid, it answers the request, and returns nil.
func (s *definitionHandlers) requestedDefinitions(w http.ResponseWriter, r *http.Request, args []string) *definitions.File {
	in := definedIn{}
	if len(args) > 0 {
		if !s.checkVhost(w, r, args[0]) {
			return nil
		}
		in = definedIn{vhost: args[0], only: true, skipsOthers: isSet(r, "skip-other-vhosts")}
	}
	text, err := definitionsIn(w, r)
	if err != nil {
		badRequest(w, err.Error())
		return nil
	}
	skips := skipNothing
	if isSet(r, "skip-unsupported") {
		skips = skipUnsupported
	}
	d, err := readDefinitions(text, in, skips)
	if err != nil {
		badRequest(w, err.Error())
		return nil
	}
	if skips == skipUnsupported {
		d.RemoveUnsupported()
	}
	return d
}

// importDefinitions imports definitions atomically.
func (s *definitionHandlers) importDefinitions(w http.ResponseWriter, r *http.Request, args []string) {
	d := s.requestedDefinitions(w, r, args)
	if d == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), importTime)
	defer cancel()
	done, err := s.source.Import(ctx, d, viewerOf(r).topologyName())
	if err != nil {
		s.answerFailure(ctx, w, err)
		return
	}
	s.logChange(r, "definitions imported over http", "made or changed", done.Made, "the same already", done.Kept, "passed over", len(done.Passed))
	if isSet(r, "report") || isSet(r, "skip-unsupported") || isSet(r, "skip-other-vhosts") { // Nothing is left out silently.
		writeJSON(w, done)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// definitionsIn reads the definitions from the request's body, or from the file in a multipart
// form.
func definitionsIn(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	r.Body = http.MaxBytesReader(w, r.Body, MaxDefinitions)
	if !strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/form-data") {
		return io.ReadAll(savedtext.NewReader(r.Body))
	}
	parts, err := r.MultipartReader()
	for err == nil {
		var part *multipart.Part
		if part, err = parts.NextPart(); err == nil && part.FormName() == "file" {
			return io.ReadAll(savedtext.NewReader(part))
		}
	}
	return nil, fmt.Errorf("the form has no file: %w", err)
}
