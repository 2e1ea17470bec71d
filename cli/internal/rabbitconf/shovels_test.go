package rabbitconf

import (
	"encoding/json"
	"strings"
	"testing"
)

func translateShovel(t *testing.T, in *installation, shovel string) (keys, warnings string) {
	t.Helper()
	var p parser
	p.parseTerms("advanced.config", "[{rabbitmq_shovel, [{shovels, [{s, ["+shovel+"]}]}]}].")
	tr := &translator{installation: in}
	for _, s := range p.settings {
		tr.add(s)
	}
	tr.addShovels()
	var shovels map[string]string
	for _, f := range tr.Flags {
		if err := json.Unmarshal([]byte(f.Value), &shovels); err != nil {
			t.Fatal(err)
		}
	}
	for _, l := range tr.Left {
		warnings += l.Why
	}
	return shovels["s"], warnings
}

func TestStaticShovelsGetTheKeysOfDynamicOnes(t *testing.T) {
	for shovel, want := range map[string]string{
		`{sources, [{broker, "amqp://a"}]}, {queue, <<"1">>}`:              `"src-predeclared":true,"src-queue":"1","src-uri":"amqp://a"`,
		`{ack_mode, on_publish}, {reconnect_delay, 2.5}`:                   `"ack-mode":"on-publish","reconnect-delay":2.5`,
		`{publish_fields, [{exchange, <<>>}, {routing_key, <<"k">>}]}`:     `"dest-exchange":"","dest-exchange-key":"k"`,
		`{publish_properties, [{priority, 2}, {expiration, <<"2">>}]}`:     `{"expiration":"2","priority":2}`,
		`{source, [{protocol, amqp10}, {source_address, <<"a">>}]}`:        `{"src-address":"a","src-protocol":"amqp10"}`,
		`{source, [{declarations, [{'queue.declare', [durable]}]}]}`:       `[{"durable":true,"method":"queue.declare"}]`,
		`{consumer_args, [{<<"a">>, array, [{long, 1}, {longstr, "1"}]}]}`: `"src-consumer-args":{"a":[1,"1"]}`,
	} {
		if keys, warnings := translateShovel(t, nil, shovel); !strings.Contains(keys, want) || warnings != "" {
			t.Errorf("%s: got %s and the warnings %q, want %s", shovel, keys, warnings, want)
		}
	}
}

func TestAStaticShovelNeedsItsPlugin(t *testing.T) {
	if keys, warnings := translateShovel(t, &installation{}, "{queue, q}"); keys != "" || !strings.Contains(warnings, "rabbitmq_shovel") {
		t.Errorf("got %q and the warnings %q, want only a warning about the plugin", keys, warnings)
	}
}

func TestTheWarningAboutAShovelsUnknownSettingsHasNoURI(t *testing.T) {
	if _, warnings := translateShovel(t, nil, `{source, ["amqp://u:p@h"]}, {colour, red}`); !strings.HasSuffix(warnings, "effect: colour") {
		t.Errorf("got the warnings %q, want one that names only colour", warnings)
	}
}
