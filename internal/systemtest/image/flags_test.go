package image

import "flag"

var binary = flag.String("binary", "", "absolute path of the mirrormq to put into the image")
