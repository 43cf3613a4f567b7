# A cache whose clients pipeline: mostly reads, some keys much hotter than others. `make evolve` tunes for this.
mix get:80,set:20
keys 100000
dist zipf:0.99
value-size 20-200
connections 50
pipeline 16
