# Lookups and updates in hashes, sets and sorted sets that are small enough to be stored packed.
mix hget:35,hset:10,sismember:25,sadd:5,zscore:15,zadd:10
collections 500
elements 64
element-size 12
value-size 8
connections 50
pipeline 16
