package streamclient

import (
	"bufio"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func startCluster(t *testing.T, brokers int) *testcluster.Cluster {
	return testcluster.SetUp(t, testcluster.Config{Dir: t.ArtifactDir(), Brokers: brokers, Direct: true, Stream: true})
}

func TestAMQPReadsEachCompressionOfTheJavaClient(t *testing.T) {
	client := folder(t, "STREAM_JAVA")
	b := startCluster(t, 1).Brokers[0]
	program := java(t, client, "testdata/Batches.java", b.Stream, b.AMQP)
	program.Stdout, program.Stderr = t.Output(), t.Output()
	testsupport.Must(t, program.Run())
}

func TestTheJavaClientOutlastsAMinuteWithoutAMajority(t *testing.T) {
	client := folder(t, "STREAM_JAVA")
	c := startCluster(t, 3)
	program := java(t, client, "testdata/Outage.java", c.Brokers[0].Stream, c.Brokers[1].Stream, c.Brokers[2].Stream)
	program.Stderr = t.Output()
	input, err := program.StdinPipe()
	testsupport.Must(t, err)
	output, err := program.StdoutPipe()
	testsupport.Must(t, err)
	testsupport.Must(t, program.Start())
	t.Cleanup(func() { _ = program.Wait() })
	lines := bufio.NewReader(output)
	if line, err := lines.ReadString('\n'); line != "flowing\n" {
		t.Fatalf("the program says %q and %v, want messages to flow", line, err)
	}

	c.Kill(c.Brokers[1:]...)
	testsupport.Must(t, base.Sleep(t.Context(), time.Minute)) // This is the outage.
	testsupport.Must(t, c.Restart(t.Context(), c.Brokers[1:]...))
	fmt.Fprintln(input, "the majority is back")
	result, _ := io.ReadAll(lines)
	t.Logf("%s", result)
	testsupport.Must(t, program.Wait())
}
