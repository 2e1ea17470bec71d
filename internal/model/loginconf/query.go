package loginconf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

// Query is an LDAP query in RabbitMQ's language, such as {in_group, "cn=${vhost},dc=example"}.
type Query struct {
	Kind string
	// Texts holds the scalars that follow the kind: a constant, a pattern, an attribute, a scope.
	Texts []string
	Parts []*Query // the operands of not, and, or, equals and match
	Cases []Case   // the cases of for
}

// Case is a query that applies if a variable has a value.
type Case struct {
	Variable, Value string
	Query           *Query
}

// NeedsDirectory reports whether a query may ask the LDAP server.
func (q *Query) NeedsDirectory() bool {
	return slices.Contains([]string{"exists", "in_group", "in_group_nested", "attribute"}, q.Kind) ||
		slices.ContainsFunc(q.Parts, (*Query).NeedsDirectory) ||
		slices.ContainsFunc(q.Cases, func(c Case) bool { return c.Query.NeedsDirectory() })
}

// usesClientID reports whether a query may read the id of an MQTT client.
func (q *Query) usesClientID() bool {
	names := func(text string) bool { return strings.Contains(text, "client_id") }
	return slices.ContainsFunc(q.Texts, names) ||
		slices.ContainsFunc(q.Parts, (*Query).usesClientID) ||
		slices.ContainsFunc(q.Cases, func(c Case) bool { return names(c.Variable) || c.Query.usesClientID() })
}

var (
	// Placeholder matches a variable in a pattern. Its group is the variable's name.
	Placeholder = regexp.MustCompile(`\$\{([^{}]*)\}`)
	variables   = []string{
		"username", "user_dn", "ad_domain", "ad_user", "vhost", "resource", "name", "permission", "routing_key", "client_id",
		"variable_map.username", "variable_map.vhost", "variable_map.client_id",
	}
	groupScopes = []string{"subtree", "single_level", "singlelevel", "one_level", "onelevel"}
)

func isWord(text string) bool {
	return text != "" && strings.Trim(strings.ToLower(text), "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
}

// term reads a setting that holds one Erlang term.
func (r *reader) term(key string, parse func(erlang.Term) error) {
	terms, err := erlang.ParseAll(r.Text(key))
	if err == nil && len(terms) != 1 {
		err = errors.New("want one Erlang term")
	}
	for _, used := range Placeholder.FindAllStringSubmatch(r.Text(key), -1) {
		switch name := used[1]; {
		case slices.Contains(variables, name):
		case isWord(name):
			err = fmt.Errorf("there is no variable %s: want one of %s", name, strings.Join(variables, ", "))
		default: // Such a query must not prevent the start.
			r.Note(key, setting.Differs, fmt.Sprintf("there is no variable %q, so the part of the query that uses it allows nothing", name))
		}
	}
	if err == nil {
		err = parse(terms[0])
	}
	if err != nil && r.Has(key) {
		r.Refuse(key, err.Error())
	}
}

// query reads a query that allows everything by default, as in RabbitMQ.
func (r *reader) query(key string) *Query {
	q := &Query{Kind: "constant", Texts: []string{"true"}}
	r.term(key, func(t erlang.Term) (err error) {
		q, err = parseQuery(t)
		return err
	})
	return q
}

func (r *reader) tagQueries(key string) (tags []Case) {
	r.term(key, func(list erlang.Term) error {
		if list.Kind != '[' {
			return errors.New("want [{TAG, QUERY}, …]")
		}
		for _, item := range list.Items {
			tag, query, _ := item.Pair()
			q, err := parseQuery(query)
			if err != nil {
				return fmt.Errorf("in [{TAG, QUERY}, …]: %w", err)
			}
			tags = append(tags, Case{Value: tag, Query: q})
		}
		return nil
	})
	return tags
}

// forms shows how each kind of query is written.
var forms = map[string]string{
	"constant": "{constant, true} or {constant, false}", "exists": `{exists, "DN"}`, "in_group": `{in_group, "DN"[, "ATTRIBUTE"]}`,
	"in_group_nested": `{in_group_nested, "DN"[, "ATTRIBUTE"[, subtree or single_level]]}`, "for": "{for, [{VARIABLE, VALUE, QUERY}, …]}",
	"not": "{'not', QUERY}", "and": "{'and', [QUERY, …]}", "or": "{'or', [QUERY, …]}",
	"equals": "{equals, TEXT, TEXT}", "match": "{match, TEXT, EXPRESSION}",
}

// parseQuery parses a query whose result is true or false.
func parseQuery(t erlang.Term) (*Query, error) {
	if t.Kind != '{' || len(t.Items) == 0 || forms[t.Items[0].Text] == "" {
		return nil, errors.New("want a query: constant, exists, in_group, in_group_nested, for, not, and, or, equals or match")
	}
	q, rest := &Query{Kind: t.Items[0].Text}, t.Items[1:]
	isList := len(rest) == 1 && rest[0].Kind == '['
	var valid bool
	var err error
	switch q.Kind {
	case "constant":
		valid = q.takeTexts(rest, 1) && (q.Texts[0] == "true" || q.Texts[0] == "false")
	case "exists":
		valid = q.takeTexts(rest, 1)
	case "in_group":
		valid = q.takeTexts(rest, 2, "member")
	case "in_group_nested":
		valid = q.takeTexts(rest, 3, "member", "subtree") && slices.Contains(groupScopes, q.Texts[2])
	case "not":
		valid, err = len(rest) == 1, q.takeParts(rest, parseQuery)
	case "equals", "match":
		valid, err = len(rest) == 2, q.takeParts(rest, parseText)
	case "and", "or":
		if valid = isList; valid {
			err = q.takeParts(rest[0].Items, parseQuery)
		}
	case "for":
		valid = isList && !slices.ContainsFunc(rest[0].Items, func(c erlang.Term) bool { return len(c.Items) != 3 })
		for i := 0; valid && err == nil && i < len(rest[0].Items); i++ {
			c := rest[0].Items[i].Items
			q.Cases = append(q.Cases, Case{Variable: c[0].Text, Value: c[1].Text})
			q.Cases[i].Query, err = parseQuery(c[2])
		}
	}
	if !valid {
		return nil, errors.New("want " + forms[q.Kind])
	}
	return q, err
}

// parseText parses a query whose result is a text.
func parseText(t erlang.Term) (*Query, error) {
	if t.Kind == 0 {
		return &Query{Kind: "string", Texts: []string{t.Text}}, nil
	}
	if len(t.Items) > 0 {
		q := &Query{Kind: t.Items[0].Text}
		if (q.Kind == "string" && q.takeTexts(t.Items[1:], 1)) || (q.Kind == "attribute" && q.takeTexts(t.Items[1:], 2)) {
			return q, nil
		}
	}
	return nil, errors.New(`want a text: "TEXT", {string, "TEXT"} or {attribute, "DN", "ATTRIBUTE"}`)
}

// takeTexts takes n scalars, and reports whether it could. The last ones may have defaults.
func (q *Query) takeTexts(terms []erlang.Term, n int, defaults ...string) bool {
	missing := n - len(terms)
	if missing < 0 || missing > len(defaults) || slices.ContainsFunc(terms, func(t erlang.Term) bool { return t.Kind != 0 }) {
		return false
	}
	for _, t := range terms {
		q.Texts = append(q.Texts, t.Text)
	}
	q.Texts = append(q.Texts, defaults[len(defaults)-missing:]...)
	return true
}

func (q *Query) takeParts(terms []erlang.Term, parse func(erlang.Term) (*Query, error)) error {
	for _, t := range terms {
		part, err := parse(t)
		if err != nil {
			return err
		}
		q.Parts = append(q.Parts, part)
	}
	return nil
}
