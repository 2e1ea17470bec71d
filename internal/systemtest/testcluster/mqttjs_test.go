package testcluster

import (
	"bufio"
	"flag"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"
)

var mqttjs = flag.String("mqttjs", "", "the folder node_modules that has mqtt.js; none skips its test")

// TestMQTTJSOutlastsAMinuteWithoutAMajority has clients at the broker that stays, and at one that is killed.
func TestMQTTJSOutlastsAMinuteWithoutAMajority(t *testing.T) {
	if *mqttjs == "" {
		t.Skip("skipped: runs with -mqttjs FOLDER (make suite NAME=mqttjs)")
	}
	r := startConfig(t, Config{Dir: directory(t), Brokers: 3, MQTT: true})
	r.awaitMQTT()
	brokers := r.cluster.Brokers
	node := exec.CommandContext(t.Context(), "node", "testdata/mqttjs_outage.js", brokers[0].MQTT, brokers[1].MQTT)
	node.Env = append(os.Environ(), "NODE_PATH="+*mqttjs)
	node.Stderr = t.Output()
	input, err := node.StdinPipe()
	r.must(err)
	pipe, err := node.StdoutPipe()
	r.must(err)
	r.must(node.Start())
	defer time.AfterFunc(5*time.Minute, func() { node.Process.Kill() }).Stop()
	output := bufio.NewReader(pipe)
	_, err = output.ReadString('\n') // The messages flow.
	r.must(err)

	r.cluster.Kill(brokers[1:]...)
	r.wait(time.Minute)
	r.must(r.cluster.Restart(r.ctx, brokers[1:]...))
	r.awaitMQTT()
	r.must(input.Close())
	summary, _ := io.ReadAll(output)
	t.Logf("\n%s", summary)
	if err := node.Wait(); err != nil {
		t.Errorf("mqtt.js: %v; want all messages answered and received, and none of QoS 2 duplicated", err)
	}
}
