package rabbitconf

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/text/erlang"
)

// properties is a property list of Erlang.
type properties map[string]erlang.Term

// propertiesOf follows Erlang: a lone atom means {atom, true}, and the first value of a name wins.
func propertiesOf(items []erlang.Term) properties {
	p := properties{}
	for _, item := range slices.Backward(items) {
		if name, value, isPair := item.Pair(); isPair {
			p[name] = value
		} else {
			p[item.Text] = erlang.Term{Text: "true"}
		}
	}
	return p
}

// take removes a property and returns its value, which is zero if the property is absent.
func (p properties) take(name string) erlang.Term {
	value := p[name]
	delete(p, name)
	return value
}

// nested takes a property whose value is a property list.
func (p properties) nested(name string) properties { return propertiesOf(p.take(name).Items) }

// The following functions convert a term to a value for JSON.

func asText(t erlang.Term) any { return textOf(t) }

// asTexts converts a string, or a list of strings.
func asTexts(t erlang.Term) any {
	if t.Kind != '[' {
		return textOf(t)
	}
	list := []string{}
	for _, item := range t.Items {
		list = append(list, textOf(item))
	}
	return list
}

func asTextObject(t erlang.Term) any {
	object := map[string]string{}
	for name, value := range propertiesOf(t.Items) {
		object[name] = value.Text
	}
	return object
}

// asLiteral converts a number or a boolean. Anything else stays text.
func asLiteral(t erlang.Term) any {
	if literal := json.RawMessage(strings.ReplaceAll(t.Text, "_", "")); json.Valid(literal) {
		return literal
	}
	return t.Text
}

// asTable converts an AMQP table: [{name, type, value}]. A list of another form becomes text, which the
// broker refuses.
func asTable(t erlang.Term) any {
	table := map[string]any{}
	for _, field := range t.Items {
		if len(field.Items) != 3 {
			return t.String()
		}
		table[field.Items[0].Text] = asTableValue(field.Items[1].Text, field.Items[2])
	}
	return table
}

func asTableValue(kind string, value erlang.Term) any {
	switch kind {
	case "longstr", "binary":
		return value.Text
	case "void":
		return nil
	case "table":
		return asTable(value)
	case "array":
		list := []any{}
		for _, item := range value.Items {
			kind, inner, _ := item.Pair()
			list = append(list, asTableValue(kind, inner))
		}
		return list
	case "timestamp", "decimal": // JSON lacks these types. As a number, a time would pass for a stream's offset.
		return value.String()
	}
	return asLiteral(value)
}
