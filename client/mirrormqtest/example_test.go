package mirrormqtest_test

import (
	"context"
	"fmt"
	"log"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
)

// Use New to embed a broker in a program or in TestMain. Tests use Start.
func ExampleNew() {
	server, err := mirrormqtest.New()
	if err != nil {
		log.Panic(err)
	}
	defer server.Stop()
	c, err := client.Dial(context.Background(), server.URL(), client.Config{})
	if err != nil {
		log.Panic(err)
	}
	defer c.Close(context.Background())
	fmt.Println(c.Declare(context.Background(), client.Queue{Name: "orders"}))
	// Output: <nil>
}
