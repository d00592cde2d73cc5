services:
  web:
    image: nginx
jobs:
  web:
    image: busybox
    triggers: {manual: true}
  dump:
    image: busybox
    triggers:
      schedule:
        - "0 3 * * *"
        - "0 25 * * *"
        - cron: 0 3 * *
          timezone: Europe/Berlim
    x-timeout: 30
    x-deploy:
      placment: {}
