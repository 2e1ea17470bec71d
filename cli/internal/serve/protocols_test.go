package serve

import (
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTranslatedProtocolsKeepTheirValues(t *testing.T) {
	t.Parallel()
	translated := clitest.Run(t, "stomp.listeners.tcp.1 = 127.0.0.1:1\nstomp.default_pass = 007\nweb_stomp.use_http_auth = true", "translate", "-")
	got, err := configOf(t, "--config", writeConfig(t, translated.Stdout+"web-stomp: -\n"))
	want := map[string]string{"stomp.default_pass": "007", "web_stomp.use_http_auth": "true"}
	if err != nil || !maps.Equal(got.Protocols, want) || got.STOMP != "127.0.0.1:1" || got.WebSTOMP != "" {
		t.Errorf("got %+v and %v from\n%s\nwant only the listener stomp, and %v", got, err, translated.Stdout, want)
	}
}

func TestCheckNamesProtocolsButNotTheirPasswords(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		"{stomp.default_user: app, stomp.default_pass: hunter2}": "protocols    sets stomp.default_pass, stomp.default_user",
		"{}":                            "web-stomp    127.0.0.1:0",
		"{stomp.default_pas: hunter2}":  `no setting "stomp.default_pas"`,
		"{stomp.default_pass: [hunter2": "--protocols: want one line KEY: VALUE",
		"{stomp.proxy_protocol: true}":  "proxy-from",
	} {
		const free = "127.0.0.1:0"
		r := clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", free, "--http", free, "--stomp", free, "--web-stomp", free, "--protocols", settings)
		if text := r.Stdout + r.Stderr; !strings.Contains(text, want) || strings.Contains(text, "hunter2") {
			t.Errorf("%s: got %s, want %q and no password", settings, text, want)
		}
	}
}

// clusterWithExamples starts a cluster, and returns its commands to try for the protocols beside AMQP.
func clusterWithExamples(t *testing.T) (*localBrokers, string) {
	t.Helper()
	data := t.TempDir()
	l, path := clusterIn(t, data), filepath.Join(data, examplesFile)
	if welcome := l.Stderr.WaitFor(t, path); strings.Contains(welcome, "WebSocket") {
		t.Errorf("want the long commands only in %s, but the welcome has them: %s", path, welcome)
	}
	text, err := os.ReadFile(path)
	testsupport.Must(t, err)
	return l, string(text)
}

func TestTheClustersLinesToTryWork(t *testing.T) {
	t.Parallel()
	l, text := clusterWithExamples(t)
	stomp, web := regexp.MustCompile(`printf '(.*)' \| curl -s telnet://(\S+)`).FindStringSubmatch(text), regexp.MustCompile(`ws(://[^"]+)`).FindStringSubmatch(text)
	if stomp == nil || web == nil {
		t.Fatalf("want a line for STOMP and one for Web STOMP in: %s", text)
	}
	conn, err := net.Dial("tcp", stomp[2])
	testsupport.Must(t, err)
	defer conn.Close()
	testsupport.Must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(conn, strings.NewReplacer(`\n`, "\n", `\0`, "\x00").Replace(stomp[1]))
	testsupport.Must(t, err)
	answer, _ := io.ReadAll(conn)
	testsupport.ExpectText(t, "the answer", string(answer), "receipt-id:1")
	clitest.Run(t, "", "consume", "news", "--url", l.urls()).WantMessages(t, "hi\n")

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http"+web[1], nil)
	testsupport.Must(t, err)
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {strings.Repeat("A", 22) + "=="}}
	response, err := http.DefaultClient.Do(request)
	testsupport.Must(t, err)
	response.Body.Close()
	if response.StatusCode != http.StatusSwitchingProtocols {
		t.Errorf("the WebSocket handshake got %s, want 101", response.Status)
	}
}

func TestTheClustersLinesForMQTTWork(t *testing.T) {
	t.Parallel()
	_, text := clusterWithExamples(t)
	plain, web := regexp.MustCompile(`mosquitto_sub -L mqtt://([^/]+)/news`).FindStringSubmatch(text), regexp.MustCompile(`ws://([^/]+)/ws", "mqtt".*"(\w+)", "hex"`).FindStringSubmatch(text)
	if plain == nil || web == nil {
		t.Fatalf("want a line for MQTT and one for Web MQTT in: %s", text)
	}
	packets, err := hex.DecodeString(web[2])
	testsupport.Must(t, err)
	// A mask of zeros leaves the payload of a WebSocket frame as it is.
	upgrade := "GET /ws HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt\r\n" +
		"Sec-WebSocket-Key: " + strings.Repeat("A", 22) + "==\r\n\r\n" + string([]byte{0x82, 0x80 | byte(len(packets)), 0, 0, 0, 0})
	for address, before := range map[string]string{plain[1]: "", web[1]: upgrade} {
		conn, err := net.Dial("tcp", address)
		testsupport.Must(t, err)
		defer conn.Close()
		testsupport.Must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		_, err = io.WriteString(conn, before+string(packets))
		const subAck = "\x90\x03\x00\x01\x00"
		answer, buffer := "", make([]byte, 512)
		for n := 0; err == nil && !strings.HasSuffix(answer, subAck); answer += string(buffer[:n]) {
			n, err = conn.Read(buffer)
		}
		if err != nil {
			t.Errorf("%s answered %q and %v, want a SUBACK", address, answer, err)
		}
	}
}

func TestAClusterChecksThePortsOfItsProtocols(t *testing.T) {
	t.Parallel()
	port := holdPort(t)
	clitest.Run(t, "", "cluster", "--brokers", "1", "--data", t.TempDir(), "--amqp-port", "0", "--http-port", "0", "--backbone-port", "0", "--stomp-port", strconv.Itoa(port)).
		Want(t, exit.Failure, fmt.Sprintf("port %d is taken", port), "take other ports", "--stomp-port ")
}

func TestABusyDefaultPortOfAProtocolGivesFreePorts(t *testing.T) {
	t.Parallel()
	app := cli.App{Flags: []cli.Flag{&cli.IntFlag{Name: "mqtt-port", Value: holdPort(t)}}, Action: func(c *cli.Context) error {
		if port := firstPort(c, "mqtt-port", 1); port != 0 {
			t.Errorf("the first port is %d, which is taken; want 0", port)
		}
		return nil
	}}
	if err := app.Run([]string{"cluster"}); err != nil {
		t.Fatal(err)
	}
}
