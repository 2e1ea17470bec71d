package peers

import (
	"fmt"
	"net"
	"testing"
)

func TestTheClustersAddressesFitIntoTheSmallestFrame(t *testing.T) {
	b1 := startNetwork(t, "b1")["b1"]
	var addresses []string
	for i := range 100 {
		addresses = append(addresses, fmt.Sprintf("amqp://broker-%d.in-a-cluster.example:5672", i))
	}
	b1.statuses.SetAddresses("b1", addresses)
	size := 0
	for _, u := range b1.statuses.ClientAddresses(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}) {
		size += len(u.(string)) + 5
	}
	if size < maxAddressBytes/2 || size > maxAddressBytes {
		t.Errorf("the addresses take %d bytes, want %d to %d", size, maxAddressBytes/2, maxAddressBytes)
	}
}
