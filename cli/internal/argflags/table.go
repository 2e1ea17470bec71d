package argflags

import (
	"bytes"
	"encoding/json"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// MaxName is AMQP's maximum length of names and keys, in bytes.
const MaxName = 255

// ParseTable reads --header and --arg flags: name=text is a string, name:=JSON is a number, a
// boolean, null, an array or an object. A type of package amqpjson may follow, as in name:=5:int32.
func ParseTable(flag string, pairs []string) (amqp091.Table, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	t := amqp091.Table{}
	pairOf := map[string]string{} // by name
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" || name == ":" {
			return nil, exit.Usagef("--%s %q: write name=text, or name:=JSON for numbers and the like", flag, pair)
		}
		name, isJSON := strings.CutSuffix(name, ":")
		if len(name) > MaxName {
			return nil, exit.Usagef("--%s: the name %.20q… has %d bytes, but at most %d are allowed", flag, name, len(name), MaxName)
		}
		if earlier, isRepeated := pairOf[name]; isRepeated && earlier != pair {
			return nil, exit.Usagef("--%s %s is given twice, with different values: give it once", flag, name)
		}
		pairOf[name] = pair
		if !isJSON {
			t[name] = value
			continue
		}
		plain, types, isValid := cutTypes(value)
		if !isValid {
			return nil, exit.Usagef("--%s %q: %q is not JSON; for text write %s=%s", flag, pair, value, name, value)
		}
		v, err := amqpjson.Parse(plain, types)
		if err != nil {
			return nil, exit.Usagef("--%s %q: %w", flag, pair, err)
		}
		t[name] = tables.FieldForClient(v)
	}
	return t, nil
}

// cutTypes splits JSON or JSON:TYPE. The type is a word, or JSON for the members of an array or an object.
func cutTypes(text string) (plain, types json.RawMessage, ok bool) {
	d := json.NewDecoder(strings.NewReader(text))
	if err := d.Decode(&plain); err != nil {
		return nil, nil, false
	}
	rest, hasType := strings.CutPrefix(strings.TrimSpace(text[d.InputOffset():]), ":")
	switch {
	case !hasType:
		return plain, nil, rest == ""
	case json.Valid([]byte(rest)):
		return plain, json.RawMessage(rest), true
	}
	return plain, amqpjson.Commands.AppendValue(nil, rest), true
}

// PolicyJSON returns a policy's definition as the HTTP API takes it. It refuses types, which that API would drop.
func PolicyJSON(definition amqp091.Table) (json.RawMessage, error) {
	plain := amqpjson.API.AppendValue(nil, definition)
	stored, err := amqpjson.ParseTable(plain, nil)
	if err != nil || !bytes.Equal(amqpjson.API.AppendTypes(nil, stored), amqpjson.API.AppendTypes(nil, definition)) {
		return nil, exit.Usagef("--arg: a policy's values are plain JSON, so leave out the type")
	}
	return plain, nil
}
