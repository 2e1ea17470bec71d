package installed

import "flag"

var released = flag.String("released", "", "commit of the release to update from")
