// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
package import DocumentQuery

/// A valid use of one operator of the document language, whose parts tests replace.
package struct PipelineSample: Sendable {
    package let kind: OperatorKind
    package let name: String
    /// `{name: operand}`; for a window function also its window.
    package var call: Value

    /// At least one for each operator in the language's tables.
    ///
    /// An operator without a line of its own gets one number.
    package static let all: [PipelineSample] = OperatorKind.allCases.flatMap { kind in
        let lines: [(names: [Substring], operand: Substring)] = operands(of: kind).split(separator: "\n").map { line in
            let end: Substring.Index = line.firstIndex(of: "=") ?? line.endIndex
            return (line[..<end].split(separator: " "), line[end...].dropFirst())
        }
        return kind.names.flatMap { name in
            let given: [Substring] = lines.filter { $0.names.contains(name[...]) }.map(\.operand)
            return (given.isEmpty ? [defaultOperand(of: kind)] : given).map {
                PipelineSample(kind: kind, name: name, call: parse("{'\(name)':\($0)}"))
            }
        }
    }

    /// The request for `PipelineTrial`: a pipeline, a query or an update statement.
    package var request: Value {
        switch kind {
        case .expression: [["$limit": 1], ["$project": ["r": call]]]
        case .accumulator: [["$group": ["_id": "$k", "r": call]]]
        case .windowFunction: [["$setWindowFields": ["sortBy": [sortsByDate ? "t" : "n": 1], "output": ["r": call]]]]
        case .stage: [call]
        case .fieldFilter where name.lowercased().contains("near"): ["q": ["g": call]]
        case .fieldFilter: [["$match": [name.hasPrefix("$geo") || name == "$within" ? "g" : "a": call]]]
        case .documentFilter: [["$match": call]]
        case .update: ["q": ["a": ["$gt": 1]], "u": call]
        }
    }

    /// The error of a request, if it has one.
    package static func error(of request: Value, on documents: [Document]) -> DocumentError? {
        if case .failure(let error) = PipelineTrial.run(request, on: documents) { error } else { nil }
    }

    private var sortsByDate: Bool { call.contains("unit") }

    /// The collection that the samples are written for.
    package static let documents: [Document] = [
        "{'_id':1,'k':1,'n':1,'x':0.5,'s':'né,b a','a':[3,1,2],'d':[{'x':1,'y':[2]},{'x':0}],'o':{'p':1},'t':\(date),'g':[1,2]}",
        "{'_id':2,'k':1,'n':2,'x':null,'s':'','a':[],'d':[],'o':{},'t':{'$date':'2021-03-14T07:00:00Z'},'g':[1,3]}",
        "{'_id':3,'k':2,'n':4,'x':{'$numberDecimal':'2.5'},'a':[2],'t':{'$date':'2021-03-16T00:00:00Z'}}",
    ].compactMap { parse($0).asDocument }

    /// Extreme, empty and rare values of every type.
    package static let extremes: [Value] = numbers + others

    package static let numbers: [Value] = {
        let ints: [Int32] = [0, 1, -1, 2, 64, 32_767, -32_768, .max, .min]
        let longs: [Int64] = [1 << 31, 1 << 53, 1 << 62, .max, .max - 1, .min, .min + 1]
        let doubles: [Double] = [
            -0.0, 0.5, 0x1p63, -0x1p63, 1e300, .greatestFiniteMagnitude, .leastNonzeroMagnitude, .infinity, -.infinity, .nan,
        ]
        let decimals = [
            "-0E+6111", "1E-6176", "-9.999999999999999999999999999999999E+6144", "9223372036854775807.5", "Infinity", "NaN",
        ]
        var values = ints.map(Value.int32) + longs.map(Value.int64) + doubles.map(Value.double)
        values += decimals.compactMap { Decimal128($0).map(Value.decimal) }
        return values + [.decimal(Decimal128(low: .max, high: 0x5FFF_FFFF_FFFF_FFFF)), .date(.max), .date(.min)]
    }()

    private static let others: [Value] = [
        .null, .undefined, .minKey, .maxKey, true, "", "\0", "e\u{301}🇳🇴", "$", "$missing", "$$ROOT", "$a", "a.",
        "a.99999999999999999999",
        "-9223372036854775808", "year", "+99:99", .string(String(repeating: "a.", count: 198) + "a"), [], [[]], [.null], [:],
        ["": [:]],
        [.int64(.min), .int64(.max)], .date(-1), .timestamp(seconds: .max, increment: .max), .binary(subtype: 0, []),
        .binary(subtype: 9, [0x27, 0, 0xFF]), .regex(pattern: "", options: ""), .code(""), .symbol("é"), .codeWithScope("", [:]),
        .objectID(ObjectID(seconds: .max, rest: .max)), .dbPointer("", ObjectID(seconds: 0, rest: 0)),
        (0..<96).reduce(Value.null) { inner, level in level % 2 == 0 ? [inner] : ["a": inner] },
    ]

    /// Extended JSON in which single quotes stand for double ones.
    static func parse(_ text: String) -> Value {
        guard let value = try? ExtendedJSON.parse(text.utf8.map { $0 == UInt8(ascii: "'") ? UInt8(ascii: "\"") : $0 }) else {
            invariantFailure("a sample is not JSON: \(text)")
        }
        return value
    }

    private static func defaultOperand(of kind: OperatorKind) -> Substring {
        switch kind {
        case .expression, .accumulator: "'$n'"
        case .windowFunction: "'$n','window':{'documents':[-1,1]}"
        case .stage, .fieldFilter, .documentFilter: "1"
        case .update: "{'n':2,'o.q':1,'a.4':1,'d.$[].x':1}"
        }
    }

    /// Lines of the form `names = operand`.
    private static func operands(of kind: OperatorKind) -> String {
        switch kind {
        case .expression: expressions
        case .accumulator: accumulators
        case .windowFunction: windowFunctions
        case .stage: stages
        case .fieldFilter, .documentFilter: filters
        case .update: updates
        }
    }

    private static let date: String = "{'$date':'2021-03-13T12:30:00Z'}"
    private static let zone: String = "'timezone':'America/New_York'"
    private static let polygon: String = "{'$geometry':{'type':'Polygon','coordinates':[[[0,0],[5,0],[0,5],[0,0]]]}}"

    private static let expressions: String = """
        $add $subtract $multiply $divide $mod $pow $log $atan2 $round $trunc $bitAnd $bitOr $bitXor $and $or $ifNull = [7,2]
        $cmp $eq $ne $gt $gte $lt $lte $sum $avg $min $max $stdDevPop $stdDevSamp = ['$n',2]
        $add $subtract = ['$t',2]
        $sum $avg $min $max $stdDevPop $stdDevSamp $first $last $reverseArray $size $allElementsTrue $anyElementTrue = [[1,2]]
        $cond = [true,1,2]
        $switch = {'branches':[{'case':'$n','then':1}],'default':2}
        $rand = {}
        $meta = 'textScore'
        $concat $strcasecmp $split = ['$s',',']
        $strLenBytes $strLenCP $binarySize = '$s'
        $substr $substrBytes $substrCP = ['$s',1,2]
        $indexOfBytes $indexOfCP = ['$s','b',1,9]
        $trim $ltrim $rtrim = {'input':'$s','chars':'na'}
        $replaceOne $replaceAll = {'input':'$s','find':'b','replacement':'cc'}
        $regexMatch $regexFind $regexFindAll = {'input':'$s','regex':'(x)?[a-n]*','options':'i'}
        $arrayElemAt $slice = ['$a',1]
        $slice = ['$a',1,2]
        $concatArrays $setUnion $setIntersection $setDifference $setEquals $setIsSubset = ['$a',[1]]
        $in = [1,[2,1]]
        $indexOfArray = ['$a',1,1,9]
        $range = [1,9,2]
        $sortArray = {'input':'$d','sortBy':{'y.0':-1}}
        $zip = {'inputs':['$a',[1]],'useLongestLength':true,'defaults':[0,1]}
        $let = {'vars':{'v':'$a'},'in':'$$v'}
        $map = {'input':'$a','as':'v','in':['$$v','$n']}
        $filter = {'input':'$a','as':'v','cond':'$$v','limit':2}
        $reduce = {'input':'$a','initialValue':0,'in':['$$value','$$this']}
        $getField $unsetField = {'field':'p','input':'$o'}
        $setField = {'field':'p','input':'$o','value':2}
        $objectToArray $bsonSize = '$o'
        $arrayToObject = [[['k',1]]]
        $arrayToObject = [[{'k':'k','v':1}]]
        $mergeObjects = ['$o',{'p':2}]
        $firstN $lastN $minN $maxN = {'input':'$a','n':2}
        $median = {'input':[1,2],'method':'approximate'}
        $percentile = {'input':[1,2],'p':[0.5],'method':'approximate'}
        $convert = {'input':'1','to':'long','onError':0,'onNull':0}
        $convert = {'input':'AQ','to':{'type':'binData','subtype':0},'format':'base64url','byteOrder':'big'}
        $toDate = '2 January 2020 10:00 PM EST'
        $toObjectId = '56e1fc72e0c917e9c4714161'
        $toUUID = '73ffd264-44b3-4c69-90e8-e7d1dfc035d4'
        $year $month $dayOfMonth $hour $minute $second $millisecond $dayOfYear $dayOfWeek = {'date':'$t',\(zone)}
        $week $isoWeekYear $isoWeek $isoDayOfWeek = {'date':'$t',\(zone)}
        $dateToParts = {'date':'$t',\(zone),'iso8601':true}
        $dateFromParts = {'year':2021,'month':3,'day':14,'hour':2,'minute':1,'second':1,'millisecond':1,\(zone)}
        $dateFromParts = {'isoWeekYear':2021,'isoWeek':3,'isoDayOfWeek':1}
        $dateToString = {'date':'$t','format':'%b%B%d%G%H%j%L%m%M%S%u%U%V%w%Y%z%Z',\(zone),'onNull':0}
        $dateFromString = {'dateString':'2020-366','format':'%Y-%j',\(zone),'onNull':0,'onError':0}
        $dateAdd $dateSubtract = {'startDate':'$t','unit':'month','amount':1,\(zone)}
        $dateAdd $dateSubtract = {'startDate':'$t','unit':'millisecond','amount':1}
        $dateDiff = {'startDate':'$t','endDate':'$$NOW','unit':'week',\(zone),'startOfWeek':'mon'}
        $dateDiff = {'startDate':'$t','endDate':'$$NOW','unit':'millisecond'}
        $dateTrunc = {'date':'$t','unit':'week','binSize':2,\(zone),'startOfWeek':'mon'}
        $dateTrunc = {'date':'$t','unit':'millisecond','binSize':2}
        $tsSecond $tsIncrement = {'$timestamp':{'t':1,'i':2}}
        """

    private static let accumulators: String = """
        $count = {}
        $concatArrays $setUnion = '$a'
        $mergeObjects = '$o'
        $firstN $lastN $minN $maxN = {'input':'$x','n':2}
        $top $bottom = {'output':'$x','sortBy':{'n':-1}}
        $topN $bottomN = {'output':'$x','sortBy':{'n':-1},'n':2}
        $median = {'input':'$n','method':'approximate'}
        $percentile = {'input':'$n','p':[0.5],'method':'approximate'}
        """

    private static let windowFunctions: String =
        accumulators.split(separator: "\n").map { $0 + ",'window':{'documents':[-1,1]}\n" }.joined() + """
            $sum $min $push = '$x','window':{'documents':['unbounded',1]}
            $sum $min $push = '$x','window':{'documents':[-1,'current']}
            $avg $max $stdDevSamp = '$x','window':{'range':[-1,1]}
            $avg $max $stdDevSamp = '$x','window':{'range':[-1,1],'unit':'month'}
            $rank $denseRank $documentNumber = {}
            $shift = {'output':'$x','by':1,'default':0}
            $locf $linearFill = '$x'
            $covariancePop $covarianceSamp = ['$n','$x'],'window':{'documents':[-1,1]}
            $expMovingAvg = {'input':'$x','N':2}
            $expMovingAvg = {'input':'$x','alpha':0.5}
            $derivative $integral = {'input':'$n'},'window':{'documents':[-1,1]}
            $derivative $integral = {'input':'$n','unit':'hour'},'window':{'range':[-1,1],'unit':'day'}
            """

    private static let stages: String = """
        $addFields $set $project = {'d.z':'$n','r':{'q':['$a']}}
        $project = {'_id':0,'d':{'x':0}}
        $unset = ['d.x','n']
        $bucket = {'groupBy':'$n','boundaries':[0,2,3],'default':9,'output':{'c':{'$sum':1}}}
        $bucketAuto = {'groupBy':'$n','buckets':2,'granularity':'R5','output':{'c':{'$push':'$x'}}}
        $bucketAuto = {'groupBy':'$n','buckets':2,'granularity':'POWERSOF2'}
        $count = 'c'
        $densify = {'field':'n','range':{'step':1,'bounds':[0,6]},'partitionByFields':['k']}
        $densify = {'field':'t','range':{'step':1,'unit':'day','bounds':'full'}}
        $facet = {'p':[{'$skip':1}],'q':[{'$count':'c'}]}
        $fill = {'sortBy':{'n':1},'partitionByFields':['k'],'output':{'x':{'method':'linear'},'s':{'value':1}}}
        $geoNear = {'near':{'type':'Point','coordinates':[1,2]},'distanceField':'r','minDistance':0,'maxDistance':9,'distanceMultiplier':2}
        $graphLookup = {'from':'c','startWith':'$a','connectFromField':'a','connectToField':'_id','as':'j','maxDepth':2,'depthField':'e'}
        $group = {'_id':{'k':'$k','s':'$s'},'c':{'$sum':1}}
        $lookup = {'from':'c','localField':'a','foreignField':'_id','as':'j'}
        $lookup = {'from':'c','let':{'v':'$n'},'pipeline':[{'$match':{'$expr':{'$eq':['$_id','$$v']}}}],'as':'j'}
        $match = {'d.x':1,'d.0.y':[2]}
        $merge = {'into':{'db':'test','coll':'e'},'on':'_id','let':{'v':'$n'},'whenMatched':[{'$set':{'n':'$$v'}}],'whenNotMatched':'insert'}
        $out = {'db':'test','coll':'e'}
        $redact = {'$cond':['$x','$$DESCEND','$$PRUNE']}
        $replaceRoot = {'newRoot':{'r':'$$ROOT'}}
        $replaceWith = {'r':'$$ROOT'}
        $sample = {'size':2}
        $setWindowFields = {'partitionBy':'$k','sortBy':{'n':1},'output':{'r':{'$push':'$x'}}}
        $sort = {'a':-1,'o.p':1}
        $sortByCount = '$k'
        $unionWith = {'coll':'c','pipeline':[{'$sort':{'s':1}},{'$skip':1},{'$limit':1}]}
        $unwind = {'path':'$a','includeArrayIndex':'i','preserveNullAndEmptyArrays':true}
        $documents = [{'n':1}]
        $collStats = {'storageStats':{'scale':1},'count':{}}
        $indexStats $listSearchIndexes = {}
        $currentOp = {'allUsers':true}
        $rankFusion = {'input':{'pipelines':{'a':[{'$sort':{'n':1}}],'b':[{'$sort':{'s':1}}]}},'combination':{'weights':{'a':2}}}
        $scoreFusion = {'input':{'pipelines':{'a':[{'$match':{'$text':{'$search':'a'}}}]},'normalization':'sigmoid'}}
        $vectorSearch = {'index':'v','path':'a','queryVector':[1,2],'numCandidates':2,'limit':1,'filter':{'n':1}}
        $search $searchMeta = {'index':'s','compound':{'must':[{'text':{'query':'a b','path':'s','fuzzy':{'maxEdits':1}}}]}}
        """

    private static let filters: String = """
        $in $nin $all = [1,2]
        $all = [{'$elemMatch':{'$gt':1}}]
        $not $elemMatch = {'$gt':1,'$lt':3}
        $mod = [2,1]
        $regex = '^a+','$options':'i'
        $options = 'i','$regex':'a'
        $bitsAllSet $bitsAllClear $bitsAnySet $bitsAnyClear = [1]
        $bitsAllSet $bitsAllClear $bitsAnySet $bitsAnyClear = 3
        $geoWithin $geoIntersects = \(polygon)
        $geoWithin = {'$centerSphere':[[1,2],0.1]}
        $geoWithin = {'$center':[[1,2],1]}
        $within = {'$box':[[0,0],[5,5]]}
        $within = {'$polygon':[[0,0],[5,0],[0,5]]}
        $near $nearSphere $geoNear = {'$geometry':{'type':'Point','coordinates':[1,2]},'$minDistance':0,'$maxDistance':9}
        $and $or $nor = [{'n':1},{'n':2}]
        $expr = {'$lt':['$n',2]}
        $text = {'$search':'né -b','$language':'en','$caseSensitive':false}
        $jsonSchema = {'required':['n'],'properties':{'n':{'minimum':0,'maximum':9,'multipleOf':0.5,'enum':[1,2]}},'minProperties':1}
        $jsonSchema = {'properties':{'a':{'items':[{'bsonType':'int'}],'additionalItems':{},'uniqueItems':true,'maxItems':3}}}
        $jsonSchema = {'patternProperties':{'^s':{'pattern':'a','maxLength':9}},'additionalProperties':true,'dependencies':{'s':['n']}}
        $jsonSchema = {'oneOf':[{'not':{'type':'string'}}]}
        """

    private static let updates: String = """
        $set = {'a.$':1,'d.$[e].x':2}
        $set = {'n':2,'o.q':1,'a.4':1}
        $rename = {'n':'o.n'}
        $bit = {'n':{'and':3,'xor':1}}
        $currentDate = {'t':true,'u':{'$type':'timestamp'}}
        $push = {'a':{'$each':[5,0],'$position':1,'$slice':-3,'$sort':-1}}
        $push = {'d':{'$each':[{'x':2}],'$sort':{'y.0':1}}}
        $addToSet = {'a':{'$each':[1,5]},'d':1}
        $pop = {'a':1}
        $pull = {'a':{'$gt':1},'d':{'x':1}}
        $pullAll = {'a':[1,2]}
        """
}

extension Value {
    /// The elements of an array, or the values of a document.
    private var children: [Value] { asArray ?? asDocument?.map(\.value) ?? [] }

    /// How many values it has, itself included.
    package var partCount: Int { children.reduce(1) { $0 + $1.partCount } }

    /// The value with one part replaced.
    ///
    /// Parts are numbered in the order of the text, and part 0 is the whole.
    package func replacingPart(_ number: Int, with new: (Value) -> Value) -> Value {
        guard number > 0 else { return new(self) }
        var (parts, rest): ([Value], Int) = (children, number - 1)
        for (index, part) in parts.enumerated() {
            guard rest >= part.partCount else {
                parts[index] = part.replacingPart(rest, with: new)
                return asDocument.map { .document(Document(zip($0, parts).map { ($0.name, $1) })) } ?? .array(parts)
            }
            rest -= part.partCount
        }
        return self
    }

    fileprivate func contains(_ name: String) -> Bool {
        asDocument?.contains { $0.name == name || $0.value.contains(name) } ?? false
    }
}
