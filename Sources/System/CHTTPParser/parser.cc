// SPDX-License-Identifier: Apache-2.0

// Some of Beast's assertions depend on the input, which must never stop the process.
#define BOOST_DISABLE_ASSERTS

#include "tholos_http.h"

#include <limits>
#include <string>
#include <utility>
#include <vector>

#include <boost/beast/http/basic_parser.hpp>

struct TholosHTTPParser {
    virtual ~TholosHTTPParser() = default;
    virtual TholosHTTPProgress feed(const void *bytes, size_t count) = 0;

    TholosHTTPHead head = {};
    std::vector<std::pair<std::string, std::string>> fields;
};

namespace {

namespace http = boost::beast::http;
using boost::beast::error_code;
using boost::beast::string_view;

TholosHTTPText text(const std::string &string) { return {string.data(), string.size()}; }

template <bool is_request> class Parser final : public TholosHTTPParser, private http::basic_parser<is_request> {
  public:
    Parser() {
        this->header_limit(std::numeric_limits<uint32_t>::max());
        // Boost 1.74 takes boost::none for a limit that every Content-Length exceeds.
        this->body_limit(std::numeric_limits<uint64_t>::max());
    }

    TholosHTTPProgress feed(const void *bytes, size_t count) override {
        error_code error;
        progress.consumed = this->put(boost::asio::const_buffer(bytes, count), error);
        if (error && error != http::error::need_more && problem.empty()) problem = error.message();
        progress.error = text(problem);
        return progress;
    }

  private:
    TholosHTTPProgress progress = {};
    std::string method, target, problem;

    void on_request_impl(http::verb, string_view sent_method, string_view sent_target, int version, error_code &) override {
        method = std::string(sent_method);
        target = std::string(sent_target);
        head.method = text(method);
        head.target = text(target);
        head.version = version;
    }

    void on_response_impl(int status, string_view, int version, error_code &) override {
        head.status = status;
        head.version = version;
    }

    void on_field_impl(http::field field, string_view name, string_view value, error_code &error) override {
        // Trailers are dropped, since the head has already been acted on.
        if (progress.has_head) return;
        // Beast ignores other codings, and would take the body for the next message.
        if (field == http::field::transfer_encoding && !value.empty() && !boost::beast::iequals(value, "chunked")) {
            problem = "unsupported Transfer-Encoding; use chunked or Content-Length";
            error = http::error::bad_transfer_encoding;
            return;
        }
        fields.emplace_back(std::string(name), std::string(value));
    }

    void on_header_impl(error_code &) override {
        head.field_count = fields.size();
        head.keeps_alive = this->keep_alive();
        head.content_length = this->content_length().value_or(0);
        progress.has_head = true;
        progress.expects_body = !this->chunked();
        progress.ends_at_close = this->need_eof();
    }

    void on_body_init_impl(const boost::optional<uint64_t> &, error_code &) override {}

    size_t on_body_impl(string_view body, error_code &) override { return body.size(); }

    void on_chunk_header_impl(uint64_t size, string_view, error_code &) override { progress.expects_body = size > 0; }

    size_t on_chunk_body_impl(uint64_t remaining, string_view body, error_code &) override {
        progress.expects_body = remaining > body.size();
        return body.size();
    }

    void on_finish_impl(error_code &) override { progress.is_done = true; }
};

} // namespace

TholosHTTPParser *tholos_http_new(bool is_request) {
    if (is_request) return new Parser<true>();
    return new Parser<false>();
}

void tholos_http_free(TholosHTTPParser *parser) { delete parser; }

TholosHTTPProgress tholos_http_feed(TholosHTTPParser *parser, const void *bytes, size_t count) {
    return parser->feed(bytes, count);
}

TholosHTTPHead tholos_http_head(const TholosHTTPParser *parser) { return parser->head; }

TholosHTTPField tholos_http_field(const TholosHTTPParser *parser, size_t index) {
    const auto &field = parser->fields[index];
    return {text(field.first), text(field.second)};
}
