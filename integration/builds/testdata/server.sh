#!/bin/sh
# Writes the files of the test's server into the current directory.
set -e

# deb NAME FIELD packs the directory NAME.
deb() {
  mkdir -p "$1/DEBIAN"
  printf 'Package: %s\nVersion: 1.0\nArchitecture: all\nMaintainer: Nobody <nobody@example.org>\nDescription: test\n%s\n' \
    "$1" "$2" >"$1/DEBIAN/control"
  find "$1" -exec touch -h -d @900000000 {} +
  dpkg-deb --root-owner-group -Zgzip --build "$1" "$1.deb" >/dev/null
  rm -r "$1"
}

mkdir -p libgreet/usr/lib/greet libgreet/usr/share/doc/libgreet
echo 'greet() { echo "hello, $*"; }' >libgreet/usr/lib/greet/greet.sh.1
ln -s greet.sh.1 libgreet/usr/lib/greet/greet.sh
echo 'Free to use.' >libgreet/usr/share/doc/libgreet/copyright
deb libgreet 'Section: libs'

mkdir -p greetd/DEBIAN greetd/usr/bin greetd/etc
printf '#!/bin/sh\n. /usr/lib/greet/greet.sh\ngreet "$@"\n' >greetd/usr/bin/greetd
ln greetd/usr/bin/greetd greetd/usr/bin/greetctl
echo 'port = 7' >greetd/etc/greetd.conf
echo /etc/greetd.conf >greetd/DEBIAN/conffiles
cat >greetd/DEBIAN/postinst <<'END'
#!/bin/sh -e
groupadd --system --gid 120 greet
useradd --system --uid 110 --gid greet --home-dir /var/lib/greet greet
mkdir -m 2750 /var/lib/greet
chown greet:greet /var/lib/greet
chgrp greet /usr/bin/greetd
chmod 2755 /usr/bin/greetd
update-alternatives --install /usr/bin/greeter greeter /usr/bin/greetd 10
END
printf '#!/bin/sh -e\nupdate-alternatives --remove greeter /usr/bin/greetd\n' >greetd/DEBIAN/prerm
chmod 755 greetd/usr/bin/greetd greetd/DEBIAN/postinst greetd/DEBIAN/prerm
deb greetd 'Depends: libgreet'

# Packages as npm's registry has them.
for name in left-pad router; do
  mkdir -p package/bin package/lib
  echo "module.exports = '$name'" >package/lib/index.js
  echo "require('../lib')" >package/bin/cli.js
  tar -czf "$name.tgz" --owner 501 --group 20 --mtime @499162500 package
  rm -r package
done

echo 'a download' >notes.txt
touch -d @900000000 notes.txt
