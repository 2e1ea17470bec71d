package oldbroker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// sections holds the lists of an export, by their keys.
type sections map[string][]gjson.Result

// lavinMQKey marks the definitions of LavinMQ, whose policies the import adapts. In sections, it has one value or none.
const lavinMQKey = "lavinmq_version"

var (
	// vhostSections are the lists whose objects belong to a vhost.
	vhostSections = []string{"permissions", "topic_permissions", "policies", "parameters", "exchanges", "queues", "bindings"}
	allSections   = append([]string{"vhosts", "users", "global_parameters"}, vhostSections...)
)

// Definitions returns the definitions of the selected vhosts in RabbitMQ's export format, without the
// migration's own objects. If only some vhosts are selected, the result has only the users with
// permissions there, and no global parameters. The result holds password hashes, and the passwords of links.
func (c *Client) Definitions(ctx context.Context) ([]byte, error) {
	s, _, err := c.definitions(ctx) // The lists of queues, exchanges and bindings are never unread.
	if err != nil {
		return nil, err
	}
	return s.encode(), nil
}

// definitions reads the export. If the old broker refuses it, definitions builds it from the lists that the
// user may read, and names the other lists in unread.
func (c *Client) definitions(ctx context.Context) (s sections, unread []string, err error) {
	if !c.HasAPI() {
		return c.given, nil, nil
	}
	me, err := c.whoami(ctx)
	if err != nil {
		return nil, nil, err
	}
	export, err := gjson.Result{}, ErrUnavailable
	if me.isAdministrator() { // The old broker would log a warning for each refused request.
		export, err = c.get(ctx, "definitions", nil)
	}
	switch {
	case err == nil:
		if s, err = sectionsOf(export); err == nil {
			err = c.addOmittedQueues(ctx, s)
		}
	case errors.Is(err, ErrUnavailable):
		s, unread, err = c.rebuild(ctx, me)
	}
	if err != nil {
		return nil, nil, err
	}
	c.keepSelected(s)
	return s, unread, nil
}

// addOmittedQueues holds an export against the list of queues, and adds the missing queues with their
// bindings. RabbitMQ exports no queue if it has the settings disable_stats and enable_queue_totals.
func (c *Client) addOmittedQueues(ctx context.Context, s sections) error {
	listed, err := c.Queues(ctx)
	omitted := make(map[apitypes.QueueName]bool)
	for _, q := range listed {
		if q.IsBridged() || q.Type == "stream" {
			omitted[q.QueueName] = true
		}
	}
	for _, q := range s["queues"] {
		delete(omitted, nameOf(q))
	}
	if len(omitted) == 0 {
		return err
	}
	rebuilt, err := c.rebuildObjects(ctx)
	for _, q := range rebuilt["queues"] {
		if omitted[nameOf(q)] {
			s["queues"] = append(s["queues"], q)
		}
	}
	for _, b := range rebuilt["bindings"] {
		if b.Get("destination_type").Str == "queue" && omitted[apitypes.QueueName{Vhost: b.Get("vhost").Str, Name: b.Get("destination").Str}] {
			s["bindings"] = append(s["bindings"], b)
		}
	}
	return err
}

func sectionsOf(export gjson.Result) (sections, error) {
	if !export.IsObject() {
		return nil, errors.New("the old broker's definitions must be a JSON object")
	}
	s := sections{lavinMQKey: export.Get(lavinMQKey).Array()}
	for _, name := range allSections {
		list := export.Get(name)
		if list.Type != gjson.Null && !list.IsArray() {
			return nil, fmt.Errorf("%s in the old broker's definitions must be a list", name)
		}
		s[name] = list.Array()
		if i := slices.IndexFunc(s[name], func(object gjson.Result) bool { return !object.IsObject() }); i >= 0 {
			return nil, fmt.Errorf("%s[%d] in the old broker's definitions must be an object", name, i)
		}
	}
	return s, nil
}

func (s sections) encode() []byte {
	var parts []string
	for _, name := range allSections {
		objects := make([]string, len(s[name]))
		for i, object := range s[name] {
			objects[i] = object.Raw
		}
		parts = append(parts, `"`+name+`":[`+strings.Join(objects, ",")+"]")
	}
	for _, version := range s[lavinMQKey] {
		parts = append(parts, `"`+lavinMQKey+`":`+version.Raw)
	}
	return []byte("{" + strings.Join(parts, ",") + "}")
}

// keepSelected removes the objects of other vhosts, and those of the migration itself.
func (c *Client) keepSelected(s sections) {
	for _, name := range vhostSections {
		s[name] = slices.DeleteFunc(s[name], func(o gjson.Result) bool { return !c.selects(o.Get("vhost").Str) || isHelper(o) })
	}
	if len(c.config.Vhosts) == 0 {
		return
	}
	permitted := make(map[string]bool)
	for _, permission := range s["permissions"] { // A topic permission alone lets nobody in.
		permitted[permission.Get("user").Str] = true
	}
	s["users"] = slices.DeleteFunc(s["users"], func(user gjson.Result) bool { return !permitted[user.Get("name").Str] })
	s["vhosts"] = slices.DeleteFunc(s["vhosts"], func(vhost gjson.Result) bool { return !c.selects(vhost.Get("name").Str) })
	s["global_parameters"] = nil
}

// suppliedDefinitions turns the config's file and queue names into definitions. A queue that has only a
// name becomes a durable queue without arguments.
func (c *Client) suppliedDefinitions() (s sections, err error) {
	s = make(sections)
	if text := c.config.Definitions; len(text) > 0 {
		if err := savedtext.Check(text); err != nil {
			return nil, fmt.Errorf("the definitions file: %w", err)
		}
		if !gjson.ValidBytes(text) {
			return nil, errors.New("the definitions file is not valid JSON")
		}
		if s, err = sectionsOf(gjson.ParseBytes(text)); err != nil {
			return nil, err
		}
	}
	home := cmp.Or(c.remotes[0].Vhost(), "/")
	if len(c.config.Vhosts) == 1 {
		home = c.config.Vhosts[0]
	} else if len(c.config.Vhosts) > 1 && len(c.config.Queues) > 0 {
		return nil, errors.New("queue names belong to one vhost: select only that vhost, or give a definitions file")
	}
	s.fillVhosts(home)
	for _, name := range c.config.Queues {
		if !slices.ContainsFunc(s["queues"], func(q gjson.Result) bool { return nameOf(q) == apitypes.QueueName{Vhost: home, Name: name} }) {
			s["queues"] = append(s["queues"], objectOf(map[string]any{"vhost": home, "name": name, "durable": true}))
		}
	}
	s.addMissingVhosts()
	c.keepSelected(s)
	if len(s["vhosts"]) == 0 {
		return nil, errors.New("the definitions file has nothing for the selected vhosts")
	}
	return s, nil
}

// fillVhosts puts the objects that name no vhost into the given one. The export of one vhost has such objects.
func (s sections) fillVhosts(vhost string) {
	for _, name := range vhostSections {
		for i, object := range s[name] {
			if !object.Get("vhost").Exists() {
				fields := tableOf(object)
				fields["vhost"] = vhost
				s[name][i] = objectOf(fields)
			}
		}
	}
}

// addMissingVhosts defines the vhosts that other objects refer to.
func (s sections) addMissingVhosts() {
	defined := make(map[string]bool)
	for _, vhost := range s["vhosts"] {
		defined[vhost.Get("name").Str] = true
	}
	for _, name := range vhostSections {
		for _, object := range s[name] {
			if vhost := object.Get("vhost").Str; !defined[vhost] {
				s["vhosts"], defined[vhost] = append(s["vhosts"], objectOf(map[string]any{"name": vhost})), true
			}
		}
	}
}

func objectOf(fields map[string]any) gjson.Result {
	text, _ := json.Marshal(fields) // All values are strings, or come from JSON.
	return gjson.ParseBytes(text)
}
