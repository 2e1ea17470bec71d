package messages

import (
	"encoding/json"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// maxName is AMQP's maximum length of names and keys, in bytes.
const maxName = 255

// checkNames rejects arguments and keys that are too long for AMQP. It also rejects empty
// arguments, which often come from an unset shell variable. Only the command "queue declare" accepts
// an empty name: the broker then generates one.
func checkNames(c *cli.Context) error {
	for _, name := range append(c.Args().Slice(), c.String("routing-key")) {
		if len(name) > maxName {
			return exit.Usagef("%.20q… has %d bytes: names and keys have at most %d", name, len(name), maxName)
		}
	}
	declares := strings.HasSuffix(c.Command.HelpName, "declare queue") || strings.HasSuffix(c.Command.HelpName, "queue declare")
	if slices.Contains(c.Args().Slice(), "") && !declares {
		return exit.Usagef("a name is empty")
	}
	return nil
}

// parseTable reads --header and --arg flags: name=text is a string, name:=JSON is a number, a
// boolean, null, an array or an object. Whole numbers become int64; brokers ignore the width when
// they compare integers.
func parseTable(flag string, pairs []string) (amqp.Table, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	t := amqp.Table{}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" || name == ":" {
			return nil, exit.Usagef("--%s %q: write name=text, or name:=JSON for numbers and the like", flag, pair)
		}
		name, isJSON := strings.CutSuffix(name, ":")
		if len(name) > maxName {
			return nil, exit.Usagef("--%s: the name %.20q… has %d bytes, but at most %d are allowed", flag, name, len(name), maxName)
		}
		if !isJSON {
			t[name] = value
			continue
		}
		d := json.NewDecoder(strings.NewReader(value))
		d.UseNumber()
		var v any
		if err := d.Decode(&v); err != nil || d.More() {
			return nil, exit.Usagef("--%s %q: %q is not JSON; for text write %s=%s", flag, pair, value, name, value)
		}
		t[name] = fieldValue(v)
	}
	return t, nil
}

// fieldValue turns decoded JSON into AMQP field values.
func fieldValue(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64() // The decoder has checked that it is a number.
		return f
	case []any:
		for i := range v {
			v[i] = fieldValue(v[i])
		}
		return v
	case map[string]any:
		t := amqp.Table{}
		for k, x := range v {
			t[k] = fieldValue(x)
		}
		return t
	}
	return v
}
