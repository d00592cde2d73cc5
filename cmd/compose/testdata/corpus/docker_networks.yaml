version: "3.8"
services:
  web:
    image: a
    networks:
      front: {aliases: [www, site]}
      back:
      existing:
  list: {image: b, networks: [back, default]}
networks:
  front:
    attachable: true
    driver_opts: {encrypted: "", com.docker.network.driver.mtu: 1400}
    labels: {tier: front}
    ipam: {driver: default, config: [{subnet: 10.30.0.0/24}]}
  back: {internal: true, name: backbone, driver: overlay}
  existing: {external: true, name: company}
  unused: {}
