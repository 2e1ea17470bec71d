package freeport

import "testing"

func TestAnAddressIsNotPickedAgain(t *testing.T) {
	addresses, err := Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Reserve(addresses[0]); err == nil {
		t.Errorf("%s was reserved twice", again)
	}
}
