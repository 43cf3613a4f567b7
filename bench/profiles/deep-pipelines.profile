# Batch jobs: a few clients with hundreds of requests in flight each.
mix get:80,set:20
keys 50000
value-size 100-300
connections 8
pipeline 512
