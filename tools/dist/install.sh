#!/bin/sh
# Installs meshswarm from a release. It asks for no rights, and needs no network if the release is a directory.
set -eu

usage() {
	cat <<'END'
usage: install.sh [--prefix DIR] [--key FILE] [RELEASE]

  RELEASE       the release's directory or URL (default: the directory of this script)
  --prefix DIR  install in DIR/bin and DIR/share (default: ~/.local, for root /usr/local)
  --key FILE    the public SSH key that has to have signed the release
END
}

fail() {
	echo "install.sh: $*" >&2
	exit 1
}

fetch() { # NAME: copies a file of the release into $work
	case $from in
	http://* | https://*)
		if command -v curl >/dev/null; then
			curl -fsSL -o "$work/$1" "$from/$1"
		elif command -v wget >/dev/null; then
			wget -q -O "$work/$1" "$from/$1"
		else
			fail "a URL needs curl or wget: install one, or copy the release into a directory"
		fi
		;;
	*) cat -- "$from/$1" >"$work/$1" ;; # cp of macOS would copy a browser's quarantine mark
	esac || fail "cannot get $1 from $from; nothing was installed"
}

checksum() { # FILE
	if command -v sha256sum >/dev/null; then sha256sum "$1"; else shasum -a 256 "$1"; fi
}

check() { # NAME: gets a file, and checks it
	fetch SHA256SUMS
	if [ -n "$key" ]; then
		command -v ssh-keygen >/dev/null || fail "--key needs ssh-keygen, of OpenSSH 8.1 or later"
		[ -r "$key" ] && [ ! -d "$key" ] || fail "cannot read the key $key; nothing was installed"
		fetch SHA256SUMS.sig
		sed -n -E 's/^(ssh|ecdsa|sk)-/meshswarm &/p' <"$key" >"$work/signers"
		ssh-keygen -Y verify -f "$work/signers" -I meshswarm -n meshswarm -s "$work/SHA256SUMS.sig" \
			<"$work/SHA256SUMS" >/dev/null 2>&1 || fail "the release is not signed by the public key in $key; nothing was installed"
	fi
	want=$(grep "  $1\$" "$work/SHA256SUMS") || fail "the release has no $1: build one for this platform, with ARCHS or LAPTOPS of \`make dist\`"
	fetch "$1"
	[ "$(cd "$work" && checksum "$1")" = "$want" ] || fail "$1 has a wrong checksum: get the release again; nothing was installed"
}

flush() { # DIR: writes its file system to the disk. Some systems can only write all of them.
	sync -f "$1" 2>/dev/null || sync
}

completion() { # SHELL DIR NAME
	mkdir -p "$new/share/$2"
	"$new/bin/meshswarm" completion "$1" >"$new/share/$2/$3"
}

main() {
	from=$(dirname -- "$0") key='' prefix=/usr/local
	[ "$(id -u)" = 0 ] || prefix=$HOME/.local
	while [ $# -gt 0 ]; do
		case $1 in
		--prefix) prefix=${2:?--prefix needs a directory} && shift ;;
		--key) key=${2:?--key needs a file} && shift ;;
		-h | --help) usage && exit ;;
		-*) usage >&2 && exit 2 ;;
		*) from=${1%/} ;;
		esac
		shift
	done
	case $(uname -sm) in
	"Linux x86_64") program=meshswarm-linux-amd64 ;;
	"Linux aarch64") program=meshswarm-linux-arm64 ;;
	"Darwin x86_64") program=meshswarm-darwin-amd64 ;;
	"Darwin arm64") program=meshswarm-darwin-arm64 ;;
	MINGW* | MSYS* | CYGWIN*) fail "on Windows, copy meshswarm-windows-amd64.exe as meshswarm.exe into a directory of your PATH" ;;
	*) fail "there is no meshswarm for $(uname -sm), only for Linux and macOS on amd64 and arm64, and for Windows" ;;
	esac

	# Beside the target: /tmp may allow no programs, and only a rename can replace one that runs.
	umask 022
	{ mkdir -p -- "$prefix/bin" "$prefix/share" && prefix=$(CDPATH='' cd -- "$prefix" && pwd) &&
		work=$(mktemp -d "$prefix/bin/.meshswarm.XXXXXX"); } || fail "cannot write to $prefix: choose another with --prefix"
	trap 'rm -rf "$work"' EXIT
	trap 'exit 1' HUP INT TERM
	check $program

	new=$work/new
	mkdir -p "$new/bin"
	chmod 755 "$work/$program"
	mv "$work/$program" "$new/bin/meshswarm"
	version=$("$new/bin/meshswarm" --host /no-node version --format '{{.Version}}') ||
		fail "programs in $prefix cannot be run: choose another directory with --prefix"
	"$new/bin/meshswarm" man --dir "$new/share/man" >/dev/null
	completion bash bash-completion/completions meshswarm
	completion zsh zsh/site-functions _meshswarm
	completion fish fish/vendor_completions.d meshswarm.fish

	had='' list=$prefix/share/meshswarm.files # for meshswarm uninstall
	[ ! -e "$prefix/bin/meshswarm" ] || had=yes
	caps=$(PATH=$PATH:/usr/sbin:/sbin getcap "$prefix/bin/meshswarm" 2>/dev/null) || caps=''
	(cd "$new" && find bin share -type f) >"$work/files"
	{ [ ! -e "$list" ] || cat "$list"; } | sort -u - "$work/files" >"$work/list"
	flush "$work" # before the renames, or a loss of power could leave empty files in place of the old ones
	mv -f "$work/list" "$list"
	while read -r file; do
		mkdir -p "$prefix/${file%/*}"
		mv -f "$new/$file" "$prefix/$file"
	done <"$work/files"
	flush "$prefix/bin"
	flush "$prefix/share"

	echo "Installed meshswarm $version as $prefix/bin/meshswarm, with manual pages and completions in $prefix/share."
	if [ -n "$key" ]; then
		echo "Its checksum and signature are right."
	else
		echo "Its checksum is right. No signature was checked: --key does that."
	fi
	case :$PATH: in
	*:"$prefix/bin":*) ;;
	*) echo "That directory is not in your PATH: export PATH=\"$prefix/bin:\$PATH\"" ;;
	esac
	[ -z "$caps" ] || echo "The old file had capabilities, and the new one has none: sudo setcap '${caps##* }' $prefix/bin/meshswarm"
	if [ "$(uname -s)" = Darwin ]; then
		echo "To make a Linux machine a node: meshswarm node add --release RELEASE ssh://user@machine"
		echo "To undo: remove the files that $list names"
		return
	elif [ -n "$had" ]; then
		echo "A node that runs uses the old program until you run: meshswarm upgrade self"
	else
		echo "To make another machine a node: meshswarm node add ssh://user@machine"
		echo "To start a node: meshswarm up --detach"
	fi
	echo "To undo: meshswarm uninstall"
}

main "$@"
