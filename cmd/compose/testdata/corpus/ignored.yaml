# docker stack deploy ignores these with a warning, too.
services:
  web:
    image: a
    privileged: true
    devices: ["/dev/fuse:/dev/fuse"]
    pid: host
    ipc: shareable
    cgroup_parent: x
    userns_mode: host
    mac_address: 02:42:ac:11:65:43
    domainname: example.com
    external_links: [other]
    cgroupns_mode: host
