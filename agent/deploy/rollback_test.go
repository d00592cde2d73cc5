package deploy

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// rollbackCase has services as specOf reads them, separated by semicolons.
type rollbackCase struct {
	earlier, now, want string
	// written has the targets with data, and listed is what the files last said about the service a.
	written string
	listed  state.ListedService
	// isFromRelease is set if the earlier deploy is from before the swarm's upgrade.
	isFromRelease bool
}

func (c rollbackCase) plan() api.RollbackPlan {
	entry := func(number int, services string) *state.Deploy {
		d := &state.Deploy{Number: number, Level: state.Level, Run: &state.DeployRun{}}
		for text := range strings.SplitSeq(services, ";") {
			d.Services = append(d.Services, Unlisted(*specOf(text)))
		}
		return d
	}
	earlier, now := entry(1, c.earlier), entry(2, c.now)
	if c.isFromRelease {
		earlier.Level = 0
	}
	c.listed.Name = "a"
	now.Run.Listed = []state.ListedService{c.listed}

	sw := &Swarm{Services: map[string]*Service{"by-hand": {Service: swarm.Service{Spec: *specOf("by-hand x")}}}}
	sw.CheckCopies = func(spec *swarm.ServiceSpec) error {
		if HasCopies(spec) && len(spec.TaskTemplate.ContainerSpec.Mounts) == 0 {
			return errors.New("there is nothing to copy")
		}
		return nil
	}
	for _, s := range now.Services {
		sw.Services[s.Spec.Name] = &Service{Service: swarm.Service{Spec: s.Spec}}
	}

	return Rollback{
		Target: earlier, History: []*state.Deploy{earlier, now}, Swarm: sw, OpenRoutes: []string{"a.test/api"},
		Written: func(*Service) []string { return strings.Fields(c.written) },
	}.Plan()
}

func TestRollbackOfOneService(t *testing.T) {
	const (
		copies, twoCopies = " label=" + state.LabelVolumeCopies + "=1", " label=" + state.LabelVolumeCopies + "=2"
		noBackup          = " label=" + state.LabelVolumeBackup + "=false"
		backup            = " label=" + state.LabelMountBackup + "/m=true"
		offSite, shared   = " label=" + state.LabelVolumeOffSite + "=s3", " label=" + state.LabelSharedBinds + "=true"
		bound             = " label=" + state.LabelPublish + "5432/tcp="
		machine, site     = " host=host-gateway,host.docker.internal", " label=" + state.LabelWeb + "="
	)
	built, code := state.ListedService{Built: true}, state.ListedService{Code: []string{"/app"}}

	// Without want, the earlier spec returns.
	for name, c := range map[string]rollbackCase{
		"the earlier files":      {earlier: "a x ./v:/d:seed=1", now: "a x ./v:/d:seed=2", written: "/d"},
		"a removed mount":        {earlier: "a x v:/d", now: "a x"},
		"a mount that has moved": {earlier: "a x v:/d", now: "a x v:/e", written: "/e", want: "a x v:/d v:/e"},
		"an unwritten mount":     {earlier: "a x:1", now: "a x:2 ./conf:/etc/a:seed=2 /b:/b:ro"},
		"an unwritten volume":    {earlier: "a x v:/d", now: "a x w:/d"},
		"the whole project":      {earlier: "a x:1", now: "a x:2 .:/app:seed=2", written: "/app"},
		"a build's context":      {earlier: "a x:1", now: "a x:2 /srv/web:/app", written: "/app", listed: code},
		"new uploads": {
			earlier: "a x:1", now: "a x:2 .:/app:seed=2 ./media:/app/media:seed=3", written: "/app /app/media",
			want: "a x:1 ./media:/app/media:seed=3",
		},
		"a replaced volume": {earlier: "a x v:/d", now: "a x w:/d", written: "/d", want: "a x w:/d"},
		"a covered volume":  {earlier: "a x v:/d/sub", now: "a x w:/d", written: "/d", want: "a x w:/d"},
		"settings inside it": {
			earlier: "a x /c:/d/c:ro", now: "a x w:/d", written: "/d", want: "a x /c:/d/c:ro w:/d",
		},
		"an image's volume":    {earlier: "a x v:/d", now: "a x", written: "/d", want: "a x"},
		"the same unnamed one": {earlier: "a x :/d", now: "a x", written: "/d"},
		"sent files":           {earlier: "a x sent=/d", now: "a x v:/d/", written: "/d", want: "a x v:/d/"},
		"a volume before them": {earlier: "a x v:/d", now: "a x sent=/d"},

		"a major upgrade": {earlier: "a db:17 v:/d", now: "a db:18 w:/d/18", written: "/d/18", want: "a db:18 w:/d/18"},
		"a minor one":     {earlier: "a db:17.1 v:/d", now: "a db:17.2 v:/d", written: "/d"},
		"a major upgrade in the same volume": {
			earlier: "a db:17 v:/d/data", now: "a db:18 v:/d", written: "/d", want: "a db:18 v:/d",
		},
		"one from an unnamed volume": {
			earlier: "a db:1", now: "a db:2 w:/var/lib/mysql", written: "/var/lib/mysql",
			want: "a db:2 w:/var/lib/mysql",
		},
		"a further volume": {
			earlier: "a db:1 v:/d", now: "a db:2 v:/d w:/e", written: "/d /e", want: "a db:1 v:/d w:/e",
		},
		"own code on a new volume": {
			earlier: "a x:1 v:/d", now: "a x:2 w:/d", written: "/d", listed: built, want: "a x:1 w:/d",
		},
		"a database that is built": {
			earlier: "a x:1 v:/var/lib/mysql", now: "a x:2 w:/var/lib/mysql", written: "/var/lib/mysql", listed: built,
			want: "a x:2 w:/var/lib/mysql",
		},
		"a job": {earlier: "a x:1 job", now: "a x:2 job", want: "a x:2 job"},

		"earlier copies":    {earlier: "a x v:/d" + copies, now: "a x v:/d"},
		"later copies":      {earlier: "a x v:/d", now: "a x v:/d" + copies, want: "a x v:/d" + copies},
		"more copies":       {earlier: "a x v:/d" + copies, now: "a x v:/d" + twoCopies, want: "a x v:/d" + twoCopies},
		"fewer copies":      {earlier: "a x v:/d" + twoCopies + offSite, now: "a x v:/d" + copies},
		"no volume to copy": {earlier: "a x", now: "a x v:/d" + copies},
		"a later opt-out":   {earlier: "a x /m:/m", now: "a x /m:/m" + shared, want: "a x /m:/m" + shared},
		"a later exemption": {earlier: "a x v:/d", now: "a x v:/d" + noBackup},
		"an earlier one":    {earlier: "a x v:/d" + noBackup, now: "a x v:/d", want: "a x v:/d"},
		"an earlier backup": {earlier: "a x /m:/m" + backup, now: "a x /m:/m"},
		"a later backup":    {earlier: "a x /m:/m", now: "a x /m:/m" + backup, want: "a x /m:/m" + backup},
		"an opened port":    {earlier: "a x port" + bound + "127.0.0.1", now: "a x port"},
		"a new port":        {earlier: "a x", now: "a x port" + bound + "127.0.0.1"},
		"a port that was bound": {
			earlier: "a x port", now: "a x port" + bound + "127.0.0.1", want: "a x port" + bound + "127.0.0.1",
		},

		"an opened machine":      {earlier: "a x", now: "a x" + machine},
		"a spec from before":     {earlier: "a x", now: "a x" + machine, isFromRelease: true, want: "a x" + machine},
		"a site that was opened": {earlier: "a x" + site + "b.test/api:80", now: "a x" + site + "b.test/api:80,public"},
		"a widened subnet": {
			earlier: "a x" + site + "b.test:80,allow=10.1.0.0/16,allow=10.2.0.0/16",
			now:     "a x" + site + "b.test:80,allow=0.0.0.0/0",
		},
		"a narrowed subnet": {
			earlier: "a x" + site + "b.test:80,allow=10.0.0.0/8",
			now:     "a x" + site + "b.test:80,allow=10.1.0.0/16,allow=192.0.2.0/24",
			want:    "a x" + site + "b.test:80,allow=10.1.0.0/16",
		},
		"a revoked user": {
			earlier: "a x" + site + "b.test:80,auth=all", now: "a x" + site + "b.test:80,auth=fewer",
			want: "a x" + site + "b.test:80,auth=fewer",
		},
		"one that was open before": {
			earlier: "a x" + site + "a.test/api:80", now: "a x" + site + "a.test/api:80,public",
			want: "a x" + site + "a.test/api:80,public",
		},
	} {
		plan := c.plan()

		want := specOf(cmp.Or(c.want, c.earlier))
		if diff := Diff(*want, plan.Specs[0]); len(diff) > 0 {
			t.Errorf("%s: the spec differs from the wanted one: %s", name, diff)
		}
		if isNamed := len(plan.Stayed) > 0; isNamed != (c.want != "") {
			t.Errorf("%s: the plan names %v", name, plan.Stayed)
		}
	}
}

func TestRollbackRemovesLaterServices(t *testing.T) {
	plan := rollbackCase{
		earlier: "a x; gone x; seed x job", now: "a x; added x; db x v:/d label=" + state.LabelVolumeCopies + "=1",
	}.plan()

	var restored, stayed []string
	for _, spec := range plan.Specs {
		restored = append(restored, spec.Name)
	}
	for _, s := range plan.Stayed {
		stayed = append(stayed, s.Name)
	}

	for what, c := range map[string][2][]string{
		"restores": {restored, {"a", "gone"}}, "removes": {plan.Remove, {"added"}}, "names": {stayed, {"seed", "db"}},
	} {
		if !slices.Equal(c[0], c[1]) {
			t.Errorf("the plan %s %q, want %q", what, c[0], c[1])
		}
	}
}

func TestRollbackKeepsUpgradedDatabase(t *testing.T) {
	renamed := rollbackCase{earlier: "a x; db pg:16 v:/d", now: "a x; db17 pg:17 w:/d", written: "/d"}.plan()
	if len(renamed.Specs) != 2 || renamed.Remove != nil || len(renamed.Stayed) != 2 {
		t.Errorf("under another name, the plan removes %q and names %v", renamed.Remove, renamed.Stayed)
	}

	earlier, present := specOf("a pg:16 v:/d"), specOf("a pg:17 v:/d")
	earlier.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "back", Aliases: []string{"db"}}}
	present.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "back", Aliases: []string{"db17"}}}
	if got := withAliasesOf(earlier, *present).TaskTemplate.Networks[0].Aliases; len(got) != 2 {
		t.Errorf("the earlier clients cannot reach a successor with the aliases %q", got)
	}

	present.TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions = &mount.VolumeOptions{Subpath: "17"}
	if !hasOutgrown(earlier, present, []string{"/d"}, false) {
		t.Error("in another part of its volume, the database returns to the earlier image")
	}
}

func TestUnmounted(t *testing.T) {
	present := specOf("a x v:/v w:/w /srv/a/up:/up /srv/b:/b /srv/c:/c:ro")
	got := Unmounted(present, specOf("a x /srv/a:/app"), specOf("b x w:/w:ro"))
	if want := []string{"volume v", "/srv/b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSentFilesHaveNoUnnamedVolume(t *testing.T) {
	c := specOf("a x sent=/d").TaskTemplate.ContainerSpec
	if paths := state.UnnamedPaths(c, map[string]struct{}{"/d": {}}); paths != nil {
		t.Errorf("sent files are covered by the unnamed volumes %v", paths)
	}
}
