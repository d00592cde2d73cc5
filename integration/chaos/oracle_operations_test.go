package chaos

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
)

// operation is something that happens to a project between two deploys.
type operation struct {
	name string
	do   func(*oracle)
}

var (
	// optionalFiles are tracked files of the images and of the read-only path, which come and go.
	optionalFiles = []string{"web/src/lib/extra", "api/src/extra", "conf/sites/extra"}
	// pages are the tracked files of the writable path.
	pages = []string{"html/index.html", "html/docs/guide.html"}
	// overlays name the second Compose files. The first is found by default.
	overlays = []string{"override", "prod", "test"}
	// exitCodes both fail a service that has yet to become healthy.
	exitCodes = []string{"0", "1"}
)

// projectOperations has as many entries as the six rounds of a short run take.
var projectOperations = []operation{
	{"edit the code", func(o *oracle) { o.edit("web/src/main", "api/src/main") }},
	{"edit mounted files", func(o *oracle) { o.edit("conf/main", "settings", pick(o, pages)) }},
	{"edit variables", (*oracle).editVariables},
	{"edit the secret", func(o *oracle) { o.edit("token") }},
	{"delete or add files", func(o *oracle) { o.toggle(optionalFiles...) }},
	{"delete or add pages", func(o *oracle) { o.toggle(pages[o.random.IntN(len(pages)):]...) }},
	{"replace the ignored assets", (*oracle).replaceAssets},
	{"deploy an untracked file, and delete it", (*oracle).deployDump},
	{"write in a task", (*oracle).writeInTask},
	{"change a page in a task and in the checkout", (*oracle).causeConflict},
	{"rotate the secret", (*oracle).rotate},
	{"clone without .env", func(o *oracle) { o.project.clone() }},
	{"clone as CI does", (*oracle).cloneForCI},
	{"push the tag of cache", (*oracle).pushCache},
	{"push an image with the name of a build", (*oracle).pushAPI},
	{"fix the code during an outage", (*oracle).fixDuringOutage},
	{"name a new tag during an outage", (*oracle).retagDuringOutage},
	{"break web", (*oracle).breakWeb},
	{"break the pulled image of site", (*oracle).breakSite},
	{"name other Compose files, once", (*oracle).nameOtherFiles},
	{"deploy a branch to another stack", (*oracle).deployStaging},
	{"update api by hand", (*oracle).updateByHand},
	{"break web by hand", (*oracle).breakByHand},
	{"deploy, upload, and roll back", (*oracle).rollBack},
}

func pick[T any](o *oracle, from []T) T { return from[o.random.IntN(len(from))] }

// newValue returns a content that no input has had. All have the same size, so that sizes tell nothing.
func (o *oracle) newValue(input string) string {
	o.serial++
	value := fmt.Sprintf("v%05d", o.serial)
	o.values[input] = append(o.values[input], value)
	return value
}

// nextValue is newValue, but sometimes goes back to an earlier content, as `git revert` does.
func (o *oracle) nextValue(input string) string {
	if earlier := o.values[input]; len(earlier) > 1 && o.random.IntN(3) == 0 {
		return pick(o, earlier)
	}
	return o.newValue(input)
}

func (o *oracle) edit(paths ...string) {
	for _, path := range paths {
		o.project.commit(path, o.nextValue(path))
	}
}

// toggle deletes the files that exist, and adds the others.
func (o *oracle) toggle(paths ...string) {
	for _, path := range paths {
		if o.project.has(path) {
			o.project.remove(path)
		} else {
			o.edit(path)
		}
	}
}

func (o *oracle) editVariables() {
	o.mode = o.nextValue("mode")
	o.password = o.nextValue("password")
	o.writeDotEnv()
	o.project.commit("api.env", "APP_LEVEL="+o.nextValue("level"))
}

func (o *oracle) writeDotEnv() { o.project.write(".env", "PASSWORD="+o.password+"\n") }

// replaceAssets does what a build of a web application does.
func (o *oracle) replaceAssets() {
	for path := range o.project.below("html/assets") {
		o.project.remove(path)
	}
	o.project.write("html/assets/first.js", o.newValue("asset"))
	o.project.write(fmt.Sprintf("html/assets/%d.js", o.serial), o.newValue("asset"))
}

func (o *oracle) deployDump() {
	path := fmt.Sprintf("html/dump-%d.sql", o.serial)
	o.project.write(path, o.newValue("dump"))
	o.deploy()
	o.project.remove(path)
}

// writeInTask stores an upload, and changes a page as an application does that writes its own settings.
func (o *oracle) writeInTask() {
	o.writeThroughTask(fmt.Sprintf("html/uploads/%d.png", o.serial))
	if page := pick(o, pages); o.sent[page] != "" {
		o.writeThroughTask(page)
	}
}

func (o *oracle) writeThroughTask(file string) {
	content := o.newValue("task")
	script := fmt.Sprintf("mkdir -p /app/%s && printf %s >/app/%s", path.Dir(file), content, file)
	o.must("exec", "shop_site", "sh", "-c", script)
	o.recordWrite(file, content)
}

// causeConflict has a task write a page that the checkout edits, adds or deletes.
func (o *oracle) causeConflict() {
	page := pick(o, pages)
	o.writeThroughTask(page)
	if o.project.has(page) && o.random.IntN(3) == 0 {
		o.project.remove(page)
	} else {
		o.project.commit(page, o.newValue(page))
	}
}

// rotate replaces the secret, and leaves the project as it is. A later edit may give it the new content.
func (o *oracle) rotate() {
	content := o.newValue("token")
	file := filepath.Join(o.t.TempDir(), "token")
	check(o.t, os.WriteFile(file, []byte(content), 0o600))
	o.must("secret", "rotate", "shop_token", file)

	o.rotatedAway = append(o.rotatedAway, o.sights["web"][tokenPath])
	o.sights["web"][tokenPath] = content
	o.sights["cache"][tokenPath] = content
	o.checkTasks("after a rotation")
}

func (o *oracle) cloneForCI() {
	if !slices.ContainsFunc(pages, o.project.has) {
		o.deploy() // without git's history, a whole path that is missing may as well be left out of the checkout
	}

	o.project.clone("--depth=1")
	o.writeDotEnv()
}

func (o *oracle) pushCache() {
	o.releases[o.tag] = o.newValue("release")
	o.registry.push("acme/cache", o.tag, o.releases[o.tag])
}

func (o *oracle) pushAPI() {
	o.registry.push("acme/api", "latest", o.newValue("stranger"))
	o.apiIsPushed = true
	o.policy = "missing"
}

func (o *oracle) beginOutage() {
	kind := pick(o, []outageKind{busy, hangsUp, offline})
	o.t.Log("the registry", kind)
	o.registry.setOutage(kind)
}

func (o *oracle) fixDuringOutage() {
	o.pushCache()
	o.beginOutage()
	o.edit("web/src/main", "api/src/main")
}

func (o *oracle) retagDuringOutage() {
	o.tag = strconv.Itoa(o.serial)
	o.pushCache()
	o.beginOutage()
}

// breakWeb changes each kind of input in a deploy that is undone, and then deploys the correction.
func (o *oracle) breakWeb() {
	o.clearObstacles()

	isWritten := func(page string) bool { return o.written[page] != "" }
	o.edit(slices.DeleteFunc(slices.Clone(pages), isWritten)...)
	o.edit("web/src/main", "api/src/main", "conf/main", "settings", "token")
	o.pushCache()

	o.deployCrashing(pick(o, exitCodes))
	o.deploy()
}

func (o *oracle) clearObstacles() {
	if len(o.obstacles()) > 0 {
		o.deploy()
	}
}

// settle deploys the project, and leaves nothing in the way of the next deploy. An outage may have hidden an obstacle.
func (o *oracle) settle() {
	o.deploy()
	o.clearObstacles()
}

// breakSite gives the service with the uploads a pulled image that crashes before it writes anything.
func (o *oracle) breakSite() {
	o.settle()

	o.siteTag = "broken"
	o.deployCrashing("")
	o.siteTag = "1"
}

// nameOtherFiles deploys with -c. The later deploys name no files.
func (o *oracle) nameOtherFiles() {
	o.clearObstacles()

	o.overlay = pick(o, slices.DeleteFunc(slices.Clone(overlays), func(name string) bool { return name == o.overlay }))
	o.deploy("-c", "compose.yaml", "-c", "compose."+o.overlay+".yaml")
}

// deployStaging builds other code under the tag of api. Not even a deploy that builds nothing may take it.
func (o *oracle) deployStaging() {
	const code = "api/src/main"
	o.settle()

	own, branch := o.project.files[code], o.newValue("branch")
	o.project.commit(code, branch)
	o.must("deploy", "staging", "api")
	if got := o.sightOf("staging_api")["/app/src/main"]; got != branch {
		o.t.Fatalf("staging runs the code %q, want its branch, %q", got, branch)
	}

	o.project.commit(code, own)
	o.deploy("--no-build")
}

// updateByHand makes a change that an undo restores, and that the next deploy replaces.
func (o *oracle) updateByHand() {
	value := o.newValue("hand")
	o.must("service", "update", "--env-add", "APP_HAND="+value, "shop_api")

	o.sights["api"]["APP_HAND"] = value
	o.checkTasks("after an update by hand")
}

// breakByHand makes a change that would fail a deploy, and takes it back.
func (o *oracle) breakByHand() {
	before := o.specs()
	if _, succeeded := o.run("service", "update", "--env-add", "APP_EXIT="+pick(o, exitCodes), "shop_web"); succeeded {
		o.t.Fatal("the update has exited with 0, although web ends before it is healthy")
	}

	o.must("service", "rollback", "shop_web")
	o.checkTasks("after a service's rollback")
	o.checkSpecs("after a service's rollback", before)
}

// rollBack takes back a deploy of other code, files and variables. An upload since then has to stay.
func (o *oracle) rollBack() {
	o.settle()
	specs, sights, overlay := o.specs(), o.sights, o.overlay

	o.edit("web/src/main", "api/src/main", "conf/main", "settings")
	o.editVariables()
	o.pushCache()
	o.nameOtherFiles()
	o.writeThroughTask(fmt.Sprintf("html/uploads/%d.png", o.serial))

	o.must("stack", "rollback", "shop")
	sights["site"] = o.sights["site"]
	o.sights, o.overlay = sights, overlay
	o.checkTasks("after a rollback")
	o.checkSpecs("after a rollback", specs)
}
