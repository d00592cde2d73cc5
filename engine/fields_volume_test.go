package engine

import (
	"encoding/json"
	"net/http"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/volume"
)

// askForVolume sends a request to create a volume.
func (s served) askForVolume(o volume.CreateOptions) (int, string) {
	body, err := json.Marshal(o)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.ask("POST /volumes/create", string(body))
}

// serveVolumes is serve for a test that creates volumes in memory.
func serveVolumes(t *testing.T) served {
	s := serve(t)
	t.Cleanup(func() { _ = os.RemoveAll(s.volumes.memory) })
	return s
}

// TestVolumeFields: each field of the request for a volume is applied, or refused by its name. A new one in Docker's
// API fails here.
func TestVolumeFields(t *testing.T) {
	s := serveVolumes(t)
	tmpfs := map[string]string{"type": "tmpfs"}

	// The answer to each request contains the text.
	applied := map[string]struct {
		request volume.CreateOptions
		want    string
	}{
		"Name":       {volume.CreateOptions{Name: "named"}, `"Name":"named"`},
		"Labels":     {volume.CreateOptions{Labels: map[string]string{"a": "b"}}, `"Labels":{"a":"b"}`},
		"Driver":     {volume.CreateOptions{Driver: "nfs"}, `no volume driver \"nfs\"`},
		"DriverOpts": {volume.CreateOptions{DriverOpts: tmpfs}, `"Mountpoint":"` + s.volumes.memory},
	}

	for f := range reflect.TypeFor[volume.CreateOptions]().Fields() {
		c, isApplied := applied[f.Name]
		if !isApplied {
			demand(reflect.ValueOf(&c.request).Elem().FieldByIndex(f.Index))
			c.want = "(" + f.Name + "): "
		}
		if _, got := s.askForVolume(c.request); !strings.Contains(got, c.want) {
			t.Errorf("%s is neither applied nor refused: got %s, want %s", f.Name, got, c.want)
		}
	}
}

// No part of a cluster volume's spec can be taken for a local volume, not even an empty one.
func TestClusterVolumesAreRefused(t *testing.T) {
	s := serve(t)

	specs := map[string]*volume.ClusterVolumeSpec{"nothing": {}}
	for f := range reflect.TypeFor[volume.ClusterVolumeSpec]().Fields() {
		specs[f.Name] = &volume.ClusterVolumeSpec{}
		demand(reflect.ValueOf(specs[f.Name]).Elem().FieldByIndex(f.Index))
	}

	for name, spec := range specs {
		code, out := s.askForVolume(volume.CreateOptions{Name: "data", ClusterVolumeSpec: spec})
		if code != http.StatusNotImplemented || !strings.Contains(out, "ClusterVolumeSpec") {
			t.Errorf("a spec with %s: %d %s", name, code, out)
		}
	}

	// Docker's router drops the spec from a request in a version before 1.42.
	if code, out := s.askIn("1.41", "POST /volumes/create", `{"ClusterVolumeSpec": {}}`); code < 400 {
		t.Errorf("a spec in an old version: %d %s", code, out)
	}
	if code, out := s.ask("PUT /volumes/data?version=1", `{"Spec": {}}`); code < 400 {
		t.Errorf("an update: %d %s", code, out)
	}
}

// TestLocalDriverOptions decides on each option of Docker's driver "local" (validOpts in volume/local), on those of
// tmpfs(5), and on the common ones of mount(8).
func TestLocalDriverOptions(t *testing.T) {
	const (
		applied  = "size=1m nr_blocks=9 nr_inodes=9 mode=700 uid=5 gid=5 ro noexec nosuid nodev"
		defaults = "defaults rw exec suid"
		// Access times promise nothing: the kernel's default already leaves most of them out.
		harmless = "noatime nodiratime relatime"
		refused  = "huge=always mpol=bind noswap inode32 inode64 quota usrquota grpquota casefold dev strictatime " +
			"sync dirsync bind rbind remount"
	)

	s := serveVolumes(t)
	withOption := func(key, value string) map[string]string {
		options := map[string]string{"type": "tmpfs"}
		options[key] = value
		return options
	}
	hasEffect := func(key, value string) bool {
		plain, _ := parseVolumeOptions(volumeRecord{Options: withOption("type", "tmpfs")})
		with, err := parseVolumeOptions(volumeRecord{Options: withOption(key, value)})
		if err != nil {
			t.Errorf("%s=%s: %v", key, value, err)
		}
		return !reflect.DeepEqual(with, plain)
	}
	checkRefused := func(options map[string]string, want string) {
		code, out := s.askForVolume(volume.CreateOptions{DriverOpts: options})
		if code != http.StatusNotImplemented || !strings.Contains(out, want) {
			t.Errorf("%v: got %d %s, want a refusal with %s", options, code, out, want)
		}
	}

	for option := range strings.FieldsSeq(applied) {
		if !hasEffect("o", option) {
			t.Errorf("%s has no effect", option)
		}
	}
	for option := range strings.FieldsSeq(defaults + " " + harmless) {
		if hasEffect("o", option) {
			t.Errorf("%s has an effect", option)
		}
	}
	if hasEffect("device", "any") { // for a tmpfs, it is only a name in the table of mounts
		t.Error("device has an effect")
	}

	for option := range strings.FieldsSeq(refused) {
		name, _, _ := strings.Cut(option, "=")
		checkRefused(withOption("o", option), `option \"`+name+`\"`)
	}
	checkRefused(withOption("size", "1g"), `option \"size\"`)
	checkRefused(withOption("unknown", "1"), `option \"unknown\"`)
	checkRefused(withOption("type", "nfs"), "(type)")
	checkRefused(map[string]string{"size": "1g"}, "(size)")
	checkRefused(map[string]string{"type": "none", "o": "bind", "device": "/srv"}, "(device, o, type)")
}
