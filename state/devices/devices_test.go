package devices

import (
	"strings"
	"testing"
)

const byPath = "/dev/serial/by-path/pci-0000:00:14.0-usb-0:1:1.0-port0"

var entries = []struct {
	entry string
	want  Device
	err   string
}{
	{entry: "/dev/dri/", want: Device{Path: "/dev/dri", Target: "/dev/dri", Permissions: "rwm"}},
	{entry: "/dev/a:/dev/b", want: Device{Path: "/dev/a", Target: "/dev/b", Permissions: "rwm"}},
	{entry: "/dev/a:/dev/b:r", want: Device{Path: "/dev/a", Target: "/dev/b", Permissions: "r"}},
	{entry: "/dev/a:rw", want: Device{Path: "/dev/a", Target: "/dev/a", Permissions: "rw"}},
	{entry: byPath, want: Device{Path: byPath, Target: byPath, Permissions: "rwm"}},
	{entry: byPath + ":/dev/ttyUSB0", want: Device{Path: byPath, Target: "/dev/ttyUSB0", Permissions: "rwm"}},
	{entry: "nvidia.com/gpu=0:1", want: Device{Kind: NVIDIA, Name: "0:1"}},
	{entry: "nvidia.com/gpu*2", want: Device{Kind: NVIDIA, Count: 2}},
	{entry: "nvidia.com/gpu*0", err: "write an absolute path"},
	{entry: "nvidia.com/gpu", err: "write an absolute path"},
	{entry: "dev/dri", err: "write an absolute path"},
	{entry: "", err: "write an absolute path"},
	{entry: "/dev/a:/", err: "not a valid path in the container"},
	{entry: "/dev/a /dev/b", err: "commas or spaces"},
	{entry: "/dev/" + strings.Repeat("x", maxEntry), err: "more than"},
}

func TestParse(t *testing.T) {
	for _, c := range entries {
		got, err := Parse(c.entry)
		if got != c.want || (err == nil) != (c.err == "") || (err != nil && !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%q: %+v, %v; want %+v, %q", c.entry, got, err, c.want, c.err)
		}
	}
}

// Whatever is accepted keeps its meaning in a label, and as a question to the nodes.
func FuzzParse(f *testing.F) {
	for _, c := range entries {
		f.Add(c.entry)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		d, err := Parse(entry)
		if err != nil {
			return
		}
		labels := map[string]string{}
		Set(labels, []Device{d, d})
		if all, err := ParseLabel(labels); err != nil || len(all) != 1 || all[0] != d {
			t.Errorf("%q in a label: %+v, %v; want %+v", entry, all, err, d)
		}
		if asked, _ := OfQuestion(d.Question()); asked != d {
			t.Errorf("%q as a question: %+v, want %+v", entry, asked, d)
		}
	})
}
