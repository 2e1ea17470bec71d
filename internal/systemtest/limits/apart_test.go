package limits

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// apartVariable holds the broker's address in the process that standApart starts.
const apartVariable = "LIMITS_BYSTANDER_OF"

// standApart starts a bystander in a process of its own. In the test's process it would also wait behind the
// goroutines of the test's clients. The result returns the longest gap since its previous call.
func standApart(t *testing.T, b *broker) func() time.Duration {
	child := exec.Command(os.Args[0], "-test.run=^TestBystanderProcess$")
	child.Env = append(os.Environ(), apartVariable+"="+b.amqp)
	questions, err := child.StdinPipe()
	testsupport.Must(t, err)
	output, err := child.StdoutPipe()
	testsupport.Must(t, err)
	testsupport.Must(t, child.Start())
	t.Cleanup(func() {
		questions.Close()
		_ = child.Wait() // Each answer was checked.
	})
	answers := bufio.NewScanner(output)
	ask := func() time.Duration {
		fmt.Fprintln(questions)
		answers.Scan()
		longest, err := time.ParseDuration(answers.Text())
		if err != nil {
			t.Fatalf("the bystander has failed: %s", answers.Text())
		}
		return longest
	}
	ask() // The bystander has started.
	return ask
}

// TestBystanderProcess is the process of standApart. It answers each line of its input.
func TestBystanderProcess(t *testing.T) {
	address := os.Getenv(apartVariable)
	if address == "" {
		t.Skip("only standApart runs this")
	}
	s, err := standBy(t.Context(), &broker{amqp: address}, "durable")
	if err == nil {
		defer s.end()
	}
	for questions := bufio.NewScanner(os.Stdin); err == nil && questions.Scan(); {
		var longest time.Duration
		if _, longest, err = s.since(); err == nil {
			fmt.Println(longest)
		}
	}
	if err != nil {
		fmt.Println(err)
		t.Fatal(err)
	}
}
