// Command gen writes methods_gen.go in the current directory: AMQP's constants, methods and
// properties, with RabbitMQ's extensions. Its input is the specification's XML from the module
// rabbitmq/amqp091-go. It reads the XML from the module cache; this repository has no copy.
package main

import (
	"fmt"
	"os"
)

const output = "methods_gen.go"

func main() {
	source, err := generate()
	if err == nil {
		err = os.WriteFile(output, source, 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

func generate() ([]byte, error) {
	s, err := readSpec()
	if err != nil {
		return nil, err
	}
	if err := s.complete(); err != nil {
		return nil, err
	}
	return render(s)
}
