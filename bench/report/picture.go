package report

import (
	"encoding/base64"
	"fmt"
	"html"
	"html/template"
	"io"
	"slices"
	"strings"
)

// The layout of the picture, in the units of its SVG.
const (
	pictureMargin, pictureLabels = 16, 72
	pictureColumn, pictureBar    = 270, 190
	pictureLine, pictureLeast    = 19, 620
)

// pictureColours are the first colours of the page.
var pictureColours = []string{"#1f6feb", "#d1495b", "#b7791f"}

// WriteSVG writes a picture with a row of bars for each measure, and a column for each network.
func (p Prices) WriteSVG(w io.Writer) error {
	_, err := io.WriteString(w, p.picture())
	return err
}

// drawing collects the elements of an SVG.
type drawing struct{ strings.Builder }

func (d *drawing) text(x, y int, attributes, words string) {
	fmt.Fprintf(d, "<text x='%d' y='%d'%s>%s</text>\n", x, y, attributes, html.EscapeString(words))
}

// picture has its own background, so that it is legible on a dark page too.
func (p Prices) picture() string {
	const bold, small = " font-weight='bold'", " font-size='11'"
	rows := slices.DeleteFunc(p.rows(), func(row priceRow) bool { return row.title == "" })
	var networks, titles []string
	for _, row := range rows {
		networks, titles = appendNew(networks, row.network), appendNew(titles, row.title)
	}
	left := func(network string) int {
		return pictureMargin + pictureLabels + pictureColumn*slices.Index(networks, network)
	}
	var d drawing
	d.text(pictureMargin, 26, bold+" font-size='15'", "The price of each ack quorum")
	y := 52
	for _, network := range networks {
		d.text(left(network), y, bold, "Between brokers: "+network)
	}
	for _, title := range titles {
		y += pictureLine + 8
		d.text(pictureMargin, y, "", title)
		same := slices.DeleteFunc(slices.Clone(rows), func(row priceRow) bool { return row.title != title })
		highest := highestOf(same)
		for i, quorum := range p.quorums() {
			y += pictureLine
			d.text(pictureMargin, y, " fill='#555'", quorum)
			for _, row := range same {
				d.bar(left(row.network), y, row.cells[i], highest, pictureColours[i%len(pictureColours)])
			}
		}
	}
	y += pictureLine + 8
	d.text(pictureMargin, y, small, fmt.Sprintf("%s on %d cores: %s.", p.setup().Product, p.Machine.Cores, p.cluster()))
	d.text(pictureMargin, y+15, small, p.load()+". Each measure has its own scale.")
	width, height := max(2*pictureMargin+pictureLabels+pictureColumn*len(networks), pictureLeast), y+15+pictureMargin
	return fmt.Sprintf("<svg xmlns='http://www.w3.org/2000/svg' width='%d' height='%d' viewBox='0 0 %[1]d %[2]d' font-family='sans-serif' font-size='13' fill='#222'>\n"+
		"<rect width='%[1]d' height='%[2]d' rx='8' fill='#f6f7f9'/>\n%s</svg>\n", width, height, d.String())
}

func (d *drawing) bar(x, y int, cell priceCell, highest float64, colour string) {
	if cell.value > 0 {
		width := max(int(pictureBar*cell.value/highest), 1)
		fmt.Fprintf(d, "<rect x='%d' y='%d' width='%d' height='14' fill='%s'/>\n", x, y-12, width, colour)
		x += width + 6
	}
	d.text(x, y, "", cell.label)
}

func highestOf(rows []priceRow) (highest float64) {
	for _, row := range rows {
		for _, cell := range row.cells {
			highest = max(highest, cell.value)
		}
	}
	return highest
}

func appendNew(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

// dataURL returns an SVG as the source of an image. Inline, the page's styles would recolour it.
func dataURL(svg string) template.URL {
	return template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString([]byte(svg)))
}
