# A session store at a steady rate, one request at a time. Try it with: --objective p99 --allow cpu=200
mix hget:60,hset:20,hgetall:10,get:5,set:5
keys 20000
collections 5000
elements 20
value-size 10-50
ttl 1000-3600
connections 50
rate 20000
