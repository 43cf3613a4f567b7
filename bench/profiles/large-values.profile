# A cache of rendered pages, whose values are larger than a pooled reply buffer.
mix get:80,set:20
keys 1500
value-size 20000-100000
connections 50
