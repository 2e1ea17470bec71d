package argflags

import (
	"encoding/json"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// MaxName is AMQP's maximum length of names and keys, in bytes.
const MaxName = 255

// ParseTable reads --header and --arg flags: name=text is a string, name:=JSON is a number, a
// boolean, null, an array or an object. Whole numbers become int64; brokers ignore the width when
// they compare integers.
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
		d := json.NewDecoder(strings.NewReader(value))
		d.UseNumber()
		var v any
		if err := d.Decode(&v); err != nil || !json.Valid([]byte(value)) {
			return nil, exit.Usagef("--%s %q: %q is not JSON; for text write %s=%s", flag, pair, value, name, value)
		}
		t[name] = tables.Field[amqp091.Table](v)
	}
	return t, nil
}
