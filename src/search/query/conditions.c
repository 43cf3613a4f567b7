/* Conditions on one field that is not text. See parser.h. */
#include <math.h>

#include "base/number.h"
#include "search/query/parser.h"

struct bound {
    double number;
    bool is_excluded;
};

static bool read_bound(struct parser *parser, struct bound *bound)
{
    parser_take(parser, ",");
    *bound = (struct bound){.is_excluded = parser_take(parser, "(")};
    const bool is_negated = parser_take(parser, "-");
    if (!is_negated) parser_take(parser, "+");
    parser_skip_spaces(parser);
    const char *start = parser->at;
    struct slice text = {start, 0};
    if (parser_peek(parser) == '$') {
        if (!parser_value(parser, &text)) return false;
        if (text.len && *text.ptr == '(') {
            bound->is_excluded = true;
            text = (struct slice){text.ptr + 1, text.len - 1};
        }
    } else {
        /* Not parser_argument(), because "=>" may follow a comparison directly. */
        do parser_word(parser);
        while (parser_take_here(parser, '.') || parser_take_here(parser, '-') ||
               parser_take_here(parser, '+'));
        text = parser_since(parser, start);
    }
    if (!number_parse_double(text.ptr, text.len, &bound->number)) {
        parser->at = start;
        return parser_fail(parser, "expected a number");
    }
    if (is_negated) bound->number = -bound->number;
    return true;
}

bool parser_number(struct parser *parser, double *number)
{
    struct bound bound;
    if (!read_bound(parser, &bound)) return false;
    *number = bound.number;
    return !bound.is_excluded || parser_fail(parser, "only the bound of a numeric range can have `(`");
}

static struct query_node *range(struct parser *parser, int field, struct bound low, struct bound high)
{
    if (low.number > high.number || (low.number == high.number && (low.is_excluded || high.is_excluded)))
        return parser_node(parser, QUERY_NOTHING);
    struct query_node *node = parser_leaf(parser, QUERY_RANGE, field);
    if (!node) return NULL;
    node->range.min = low.is_excluded ? nextafter(low.number, INFINITY) : low.number;
    node->range.max = high.is_excluded ? nextafter(high.number, -INFINITY) : high.number;
    return node;
}

static bool read_unit(struct parser *parser, double *metres)
{
    static const struct {
        const char *name;
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"mi", 1609.34}, {"ft", 0.3048}};
    struct slice name;
    parser_take(parser, ",");
    if (!parser_value(parser, &name)) return false;
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        *metres = units[i].metres;
        if (search_is_word(name, units[i].name)) return true;
    }
    return search_fail(parser->error, "Invalid GeoFilter unit `%.*s`: use m, km, mi or ft",
                       SEARCH_SHOWN(name));
}

static struct query_node *circle(struct parser *parser, int field, double longitude, double latitude)
{
    double radius, unit_m;
    if (!parser_number(parser, &radius) || !read_unit(parser, &unit_m) || !parser_expect(parser, "]"))
        return NULL;
    if (fabs(longitude) > 180 || fabs(latitude) > 90)
        search_fail(parser->error,
                    "Invalid GeoFilter lat/lon: the limits are 180 for longitude and 90 for latitude");
    if (radius < 0) search_fail(parser->error, "Invalid GeoFilter radius: it is negative");
    struct query_node *node = parser_leaf(parser, QUERY_CIRCLE, field);
    if (!node) return NULL;
    node->circle.longitude = longitude;
    node->circle.latitude = latitude;
    node->circle.radius_m = radius * unit_m;
    return node;
}

/* In dialect 1, a condition on the wrong kind of field matches nothing. */
static struct query_node *check_kind(struct parser *parser, struct query_node *node, int field,
                                     enum field_kind kind, const char *start)
{
    static const char *const names[] = {
        [FIELD_TAG] = "TAG", [FIELD_NUMERIC] = "NUMERIC", [FIELD_GEO] = "GEO"};
    if (!node || parser->schema->fields[field].kind == kind) return node;
    if (parser->options->dialect > 1)
        search_fail(parser->error, "Syntax error at offset %td near %.*s: expected a %s field",
                    start - parser->begin, SEARCH_SHOWN(parser->schema->fields[field].name), names[kind]);
    return parser_node(parser, QUERY_NOTHING);
}

static bool take_shape_predicate(struct parser *parser)
{
    return parser_take_keyword(parser, "WITHIN") || parser_take_keyword(parser, "CONTAINS") ||
           parser_take_keyword(parser, "INTERSECTS") || parser_take_keyword(parser, "DISJOINT");
}

struct query_node *parser_condition(struct parser *parser, int field)
{
    const char *start = parser->at;
    if (parser_take(parser, "{"))
        return check_kind(parser, parser_tags(parser, field), field, FIELD_TAG, start);
    if (!parser_expect(parser, "[")) return NULL;
    if (parser_take_keyword(parser, "VECTOR_RANGE")) return parser_vector_range(parser, field);
    if (take_shape_predicate(parser)) {
        search_refuse(parser->error, "GEOSHAPE predicates");
        return NULL;
    }
    struct bound low, high;
    if (!read_bound(parser, &low)) return NULL;
    if (!low.is_excluded && parser_take(parser, "]"))
        return check_kind(parser, range(parser, field, low, low), field, FIELD_NUMERIC, start);
    if (!read_bound(parser, &high)) return NULL;
    if (parser_take(parser, "]"))
        return check_kind(parser, range(parser, field, low, high), field, FIELD_NUMERIC, start);
    if (parser->schema->fields[field].kind != FIELD_NUMERIC && !low.is_excluded && !high.is_excluded)
        return check_kind(parser, circle(parser, field, low.number, high.number), field, FIELD_GEO, start);
    parser_expect(parser, "]");
    return NULL;
}

struct query_node *parser_comparison(struct parser *parser, int field)
{
    const char *start = parser->at;
    struct bound low = {-INFINITY, false}, high = {INFINITY, false};
    const bool is_unequal = parser_take(parser, "!=");
    if (is_unequal || parser_take(parser, "==")) {
        if (!parser_number(parser, &low.number)) return NULL;
        high = low;
    } else {
        struct bound *bound = parser_take(parser, ">") ? &low : parser_take(parser, "<") ? &high : NULL;
        if (!bound) {
            parser_fail(parser, "expected `:` or a comparison after the field");
            return NULL;
        }
        bound->is_excluded = !parser_take_here(parser, '=');
        if (!parser_number(parser, &bound->number)) return NULL;
    }
    struct query_node *node =
        check_kind(parser, range(parser, field, low, high), field, FIELD_NUMERIC, start);
    return is_unequal && node && node->kind == QUERY_RANGE ? parser_wrap(parser, QUERY_NOT, node) : node;
}

struct query_node *parser_missing(struct parser *parser)
{
    if (!parser_expect(parser, "@")) return NULL;
    const int place = parser_find_field(parser, parser_word(parser));
    if (place < 0 || !parser_expect(parser, ")")) return NULL;
    const struct schema_field *field = &parser->schema->fields[place];
    if (!(field->flags & FIELD_INDEXMISSING))
        search_fail(parser->error, "'ismissing' requires field '%.*s' to be defined with 'INDEXMISSING'",
                    SEARCH_SHOWN(field->name));
    return parser_leaf(parser, QUERY_MISSING, place);
}
