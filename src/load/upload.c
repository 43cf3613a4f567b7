/* The source of LOAD STAGE UPLOAD: a client sends the file in pieces. See loader.h. */
#include "load/loader.h"

#include <inttypes.h>
#include <stdlib.h>

const char loader_upload_waits[] = "the disk is behind";

static enum loader_pace stage(struct loader *loader)
{
    loader->waits_for = "LOAD DATA";
    return LOADER_SLEEPS;
}

static bool end(struct shard *shard, struct loader_source *source, bool is_last)
{
    free(source);
    return true;
}

static const struct loader_source_calls upload_calls = {.stage = stage, .end = end};

const char *loader_stage_upload(struct loader *loader, uint64_t bytes)
{
    const char *why = loader_check_disk(loader, bytes);
    if (why) return why;
    struct loader_source *source = malloc(sizeof *source);
    if (!source) return "out of memory";
    *source = (struct loader_source){.calls = &upload_calls, .name = "upload"};
    why = loader_stage(loader, source, false);
    if (!why) loader->file.total_bytes = bytes;
    return why;
}

const char *loader_upload(struct loader *loader, uint64_t id, uint64_t offset, struct slice bytes)
{
    const struct loader_file *file = &loader->file;
    const char *why = loader_check_id(loader, id);
    if (why) return why;
    if (loader->machine.step != LOADER_STAGING || loader->source->calls != &upload_calls)
        return "the load expects no more data";
    if (offset != file->bytes) return loader_format(loader, "the next offset is %" PRIu64, file->bytes);
    if (bytes.len > file->total_bytes - offset)
        return "the data exceeds the size that LOAD STAGE has announced";
    if (loader_file_write_behind(loader)) return loader_upload_waits;
    if (!loader_file_append(loader, bytes)) {
        CHECK(loader_take(loader, LOADER_ON_FAILURE));
        return loader->error;
    }
    if (file->bytes == file->total_bytes) CHECK(loader_take(loader, LOADER_ON_STEP_DONE));
    return NULL;
}
