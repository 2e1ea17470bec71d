package datadir

import "encoding/json"

// openedFile, in the data directory, stores the backbone address and secret of a broker that
// started standalone and opened its backbone later. Only the file's owner can read it.
const openedFile = "backbone.json"

type opened struct {
	Backbone string `json:"backbone"`
	Secret   string `json:"secret"`
}

// ReadOpened returns the address and secret from openedFile. Both are empty if the broker is still
// standalone, or if it was never standalone.
func ReadOpened(data Directory) (address, secret string, err error) {
	members, err := ReadMembers(data)
	if err != nil || members == nil || isAlone(members) {
		return "", "", nil // Peers reads the member list too, and reports an error in it.
	}
	var o opened
	err = data.readJSON(openedFile, &o)
	return o.Backbone, o.Secret, err
}

// KeepOpened writes openedFile durably. The file takes effect only once the stored member list also
// contains the backbone address.
func KeepOpened(data Directory, address, secret string) error {
	content, _ := json.Marshal(opened{address, secret}) // Can't fail for this type.
	return data.write(openedFile, append(content, '\n'))
}
