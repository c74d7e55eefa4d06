// Searches the output of embed_documents. Embedding the query, retrieving documents and ranking their paragraphs scale separately.
//   peerd run -n 4 search_service MODEL.gguf EMBEDDINGS PORT [MAX_TOKENS]
//   curl 'localhost:8000/search?q=how+do+peers+find+each+other'
#include <covey/covey.hpp>
#include <covey/data.hpp>
#include <covey/http.hpp>
#include <covey/serve.hpp>

#include "sentence_model.hpp"

#include <iostream>

namespace serve = covey::serve;
using covey::data::text_file;

constexpr std::size_t candidate_count = 10;
constexpr std::size_t max_paragraphs = 64;  // of a document, which bounds the work of a request

struct hit {
    std::string path;
    std::string paragraph;
    float score = 0;
};

/// Finds the documents that are nearest to a query.
struct retriever {
    covey::object<std::vector<embedded_document>> corpus;

    covey::task<std::vector<text_file>> nearest(std::vector<float> query) const {
        const auto all = co_await corpus.get();
        std::vector<std::pair<float, const embedded_document*>> scored;
        for (const embedded_document& each : *all) scored.emplace_back(dot(query, each.embedding), &each);
        const std::span best = std::span(scored).first(std::min(candidate_count, scored.size()));
        std::partial_sort(best.begin(), best.end(), std::span(scored).end(), std::greater());
        std::vector<text_file> found;
        for (const auto& each : best) found.push_back({each.second->path, each.second->text});
        co_return found;
    }
};

/// Orders documents by their best paragraph.
class ranker {
public:
    ranker(const std::string& file, int max_tokens) : m_model(file, max_tokens) {}

    std::vector<hit> rank(const std::vector<float>& query, const std::vector<text_file>& candidates) {
        std::vector<hit> hits;
        for (const text_file& each : candidates) {
            hit& best = hits.emplace_back(hit{each.path, "", -1});
            for (const embedded_document& paragraph : m_model.embed(paragraphs_of(each.text))) {
                if (const float score = dot(query, paragraph.embedding); score > best.score) best = {each.path, paragraph.text, score};
            }
        }
        std::ranges::sort(hits, [](const hit& a, const hit& b) { return a.score != b.score ? a.score > b.score : a.path < b.path; });
        return hits;
    }

private:
    static std::vector<text_file> paragraphs_of(std::string text) {
        std::erase(text, '\r');
        std::vector<text_file> all;
        for (std::size_t at = 0; (at = text.find_first_not_of(" \t\n", at)) != std::string::npos && all.size() < max_paragraphs;) {
            all.push_back({"", text.substr(at, text.find("\n\n", at) - at)});
            at += all.back().text.size();
        }
        return all;
    }

    sentence_model m_model;
};

struct search_pipeline {
    serve::service<sentence_model> embedding;
    serve::service<retriever> retrieval;
    serve::service<ranker> ranking;

    covey::task<std::vector<hit>> search(std::string q) const {
        const text_file question{"", std::move(q)};
        const embedded_document query = co_await embedding.call<&sentence_model::embed>(question);
        const std::vector<text_file> candidates = co_await retrieval.call<&retriever::nearest>(query.embedding);
        co_return co_await ranking.call<&ranker::rank>(query.embedding, candidates);
    }
    using runs_beside = covey::methods<&search_pipeline::search>;
};

covey::task<void> search_service(covey::peer& self) {
    const auto args = self.args();
    if (args.size() != 4 && args.size() != 5) throw std::invalid_argument("usage: search_service MODEL.gguf EMBEDDINGS PORT [MAX_TOKENS]");
    const int max_tokens = args.size() == 5 ? std::stoi(args[4]) : 256;
    const auto table = covey::data::read_parquet<embedded_document>(args[2]);
    std::vector<embedded_document> rows = co_await table.collect();
    const auto corpus = co_await covey::put(std::move(rows));

    const auto embedding =
        co_await serve::deploy<sentence_model>({.name = "embed", .max_instances = 4, .idempotent = true}, args[1], max_tokens);
    const auto retrieval = co_await serve::deploy<retriever>({.name = "retrieve", .max_instances = 4, .idempotent = true}, corpus);
    const auto ranking = co_await serve::deploy<ranker>({.name = "rank", .max_instances = 16, .max_concurrency = 2, .idempotent = true},
                                                        args[1], max_tokens);
    const auto front = co_await serve::deploy<search_pipeline>({.name = "search", .max_concurrency = 256, .idempotent = true}, embedding,
                                                               retrieval, ranking);

    covey::http::routes routes;
    routes.get<&search_pipeline::search>("/search?q", front);
    const std::string address = "127.0.0.1:" + args[3];
    const covey::http::server server = co_await covey::http::start({.bind = address}, routes);
    std::cout << "listening on " << server.url() << std::endl;
    co_await server.wait();
}

int main(int argc, char** argv) { return covey::run(argc, argv, &search_service); }
