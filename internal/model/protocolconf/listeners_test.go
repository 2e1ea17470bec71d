package protocolconf

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestNoTwoListenersShareAFlagAFieldAPortOrAName(t *testing.T) {
	owners := map[string]string{}
	for _, l := range Listeners {
		claims := []string{"the flag " + l.Flag, "the field " + l.Field, fmt.Sprint("the port ", l.Port)}
		for name := range strings.FieldsSeq(l.Name + " " + l.Aliases) {
			claims = append(claims, "the name "+name)
		}
		for _, claim := range claims {
			if owner, taken := owners[claim]; taken {
				t.Errorf("%s and %s both have %s", owner, l.Flag, claim)
			}
			owners[claim] = l.Flag
		}
	}
}

func TestEveryListenerIsDescribed(t *testing.T) {
	for _, l := range Listeners {
		if l.Protocol == 0 || l.Port == 0 || l.Name == "" || l.Purpose == "" {
			t.Errorf("%s needs a Protocol, a Port, a Name and a Purpose", l.Flag)
		}
		if l.IsBesideAMQP() && (l.Plugin == "" || l.Clients == "") {
			t.Errorf("%s needs a Plugin and Clients", l.Flag)
		}
	}
}

// The folder packaging is a module of its own, so it can't read the table.
func TestThePackagingHasThePortOfEveryListenerWithoutTLS(t *testing.T) {
	expect := func(file, format string, args ...any) {
		t.Helper()
		text, err := os.ReadFile("../../../packaging/" + file)
		if err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf(format, args...); !strings.Contains(string(text), want) {
			t.Errorf("packaging/%s lacks %s", file, want)
		}
	}
	for _, l := range ListenersWhere(func(l Listener) bool { return !l.TLS }) {
		expect("image.go", `"%d/tcp"`, l.Port)
		expect("image_rabbitmq.go", `"%d/tcp"`, l.Port)
		expect("kubernetes/mirrormq.yaml", "- --%s=:%d\n", l.Flag, l.Port)
		expect("kubernetes/mirrormq.yaml", "{name: %s, containerPort: %d}", l.Flag, l.Port)
		if l.CarriesMessages() {
			expect("kubernetes/mirrormq.yaml", "{name: %s, port: %d, targetPort: %[1]s}", l.Flag, l.Port)
		}
	}
}

func TestTheKeyProxyProtocolAppliesToItsOwnPlugin(t *testing.T) {
	c, err := Parse(map[string]string{"web_stomp.proxy_protocol": "true", "mqtt.proxy_protocol": "true", "stomp.proxy_protocol": "false"})
	got := strings.Join(FlagsWhere(c.IsProxied), " ")
	if want := "amqp amqps web-stomp web-stomps mqtt mqtts"; err != nil || got != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	c, err = Parse(map[string]string{"stream.proxy_protocol": "true", AMQPProxyKey: "false"})
	got = strings.Join(FlagsWhere(c.IsProxied), " ")
	if want := "stream streams"; err != nil || got != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}
